//! Fault injection for tests of the real binary: models that panic or hang, processes that die in
//! mid-unit, and slow units. Disabled by default.

use std::str::FromStr;
use std::time::Duration;
use thiserror::Error;
use wallaby_core::unit::Unit;

/// Which faults to inject, separated by commas:
///
/// - `panic:TRIAL[:EPOCH]`: the units of this trial panic, from this epoch on if one is given;
/// - `abort:TRIAL[:EPOCH]`: they abort the process;
/// - `hang:TRIAL[:EPOCH]`: they block forever, without progress or CPU use, and cannot be stopped;
/// - `delay:MILLIS`: every unit takes this much longer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Faults(Vec<Fault>);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    /// Affects every unit of a trial, from an epoch on.
    Trial { trial: u32, epoch: u32, kind: FaultKind },
    /// Delays every unit.
    Delay(Duration),
}

/// What happens to a unit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FaultKind {
    Panic,
    Abort,
    Hang,
}

/// A fault specification that cannot be parsed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error(
    "fault {0:?} is unknown, expected panic:TRIAL[:EPOCH], abort:TRIAL[:EPOCH], \
     hang:TRIAL[:EPOCH] or delay:MILLIS"
)]
pub struct UnknownFault(String);

impl Faults {
    /// Injects the faults that apply to this unit.
    pub(crate) fn inject(&self, unit: &Unit) {
        for fault in &self.0 {
            match *fault {
                Fault::Delay(delay) => std::thread::sleep(delay),
                Fault::Trial { trial, epoch, kind } => {
                    if unit.trial.0 == trial && unit.epoch.0 >= epoch {
                        kind.inject(unit);
                    }
                }
            }
        }
    }
}

impl FaultKind {
    fn inject(self, unit: &Unit) -> ! {
        match self {
            FaultKind::Panic => panic!("injected into {unit}"),
            FaultKind::Abort => std::process::abort(),
            FaultKind::Hang => loop {
                std::thread::park();
            },
        }
    }
}

impl FromStr for Faults {
    type Err = UnknownFault;

    fn from_str(text: &str) -> Result<Self, UnknownFault> {
        text.split(',')
            .filter(|fault| !fault.is_empty())
            .map(parse)
            .collect::<Result<_, _>>()
            .map(Self)
    }
}

fn parse(text: &str) -> Result<Fault, UnknownFault> {
    let unknown = || UnknownFault(text.to_owned());
    let mut fields = text.split(':');
    let kind = fields.next().unwrap_or_default();
    let numbers: Vec<u32> =
        fields.map(|field| field.parse().map_err(|_| unknown())).collect::<Result<_, _>>()?;
    let kind = match (kind, numbers.as_slice()) {
        ("delay", [millis]) => return Ok(Fault::Delay(Duration::from_millis((*millis).into()))),
        ("panic", _) => FaultKind::Panic,
        ("abort", _) => FaultKind::Abort,
        ("hang", _) => FaultKind::Hang,
        _ => return Err(unknown()),
    };
    match numbers[..] {
        [trial] => Ok(Fault::Trial { trial, epoch: 1, kind }),
        [trial, epoch] => Ok(Fault::Trial { trial, epoch, kind }),
        _ => Err(unknown()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn faults_are_parsed_and_unknown_ones_named() {
        let faults: Faults = "panic:3,delay:5,abort:1:2,hang:4".parse().unwrap();
        assert_eq!(faults.0.len(), 4);
        assert_eq!("".parse(), Ok(Faults::default()));
        assert!("panic".parse::<Faults>().unwrap_err().to_string().contains("\"panic\""));
        assert!("delay:x".parse::<Faults>().is_err());
    }
}
