//! Uses the user's best guess. It is tried first, and further trials are drawn around it: a shrinking
//! share of them while no result is known, and the rest of the initial design if the guess has done
//! well. After that only its results count, so a wrong guess costs two trials or so.

use super::seen::{ProposedPoints, space_filling};
use super::{Ask, INITIAL_DESIGN_SIZE};
use crate::random::Random;
use crate::space::Domain;
use crate::value::{Config, Value};

/// The standard deviation of a draw around the guess, as a share of the range.
const SPREAD: f64 = 0.1;

/// The probability that a categorical parameter keeps its guessed value.
const KEEP_CATEGORY: f64 = 0.75;

/// How often a draw is repeated if it is a duplicate or violates a constraint.
const DRAWS_MAX: u32 = 100;

impl Ask<'_> {
    /// This trial's configuration, if the guess decides it.
    pub(crate) fn near_guess(&self) -> Option<Config> {
        let guess = self.history.guess.as_ref()?;
        let is_guess = |point: &[f64]| self.is_at(guess, point);
        if !self.history.all().any(|(point, _)| is_guess(point))
            && let Some(exact) = self.draw(guess, |value, _, _| value.clone())
        {
            return Some(exact);
        }
        let mut results: Vec<_> = self.history.measured().collect();
        if results.is_empty() {
            return is_guided(self.trial).then(|| self.draw(guess, draw_near)).flatten();
        }
        if self.history.len() >= INITIAL_DESIGN_SIZE {
            return None;
        }
        results.sort_by(|(_, a), (_, b)| {
            a.violation.total_cmp(&b.violation).then(a.values[0].total_cmp(&b.values[0]))
        });
        let better_half = &results[..results.len().div_ceil(2)];
        if better_half.iter().any(|(point, _)| is_guess(point)) {
            let mut best = self.space.config_at(results[0].0);
            best.retain(|name, _| guess.contains_key(name));
            return self.draw(&best, draw_near);
        }
        ProposedPoints::of(self.history).fresh(self)
    }

    /// Whether a point has the guessed value of each of its active parameters, and of at least one.
    fn is_at(&self, guess: &Config, point: &[f64]) -> bool {
        let active = self.space.domains.iter().zip(point).filter(|(_, unit)| !unit.is_nan());
        let mut matches = active
            .filter_map(|((name, domain), unit)| Some(domain.unit_of(guess.get(name)?)? == *unit))
            .peekable();
        matches.peek().is_some() && matches.all(|is_equal| is_equal)
    }

    /// A new configuration whose parameters in `centre` get their values from `choose`. The others fill
    /// their ranges evenly.
    fn draw(
        &self,
        centre: &Config,
        choose: impl Fn(&Value, &Domain, &mut Random) -> Value,
    ) -> Option<Config> {
        let others = self.space.point_of(&space_filling(self)?);
        let mut rng = self.rng("guess");
        let draw = |attempt: u32| {
            let mut config = Config::new();
            for ((name, domain), other) in self.space.domains.iter().zip(&others) {
                let value = match centre.get(name) {
                    Some(value) => choose(value, domain, &mut rng),
                    None if other.is_nan() || attempt > 0 => domain.at(rng.uniform()),
                    None => domain.at(*other),
                };
                config.insert(name.clone(), value);
            }
            self.space.remove_inactive(&mut config);
            config
        };
        (0..DRAWS_MAX).map(draw).find(|config| {
            centre.keys().any(|name| config.contains_key(name))
                && self.permits_config(config)
                && !self.history.has(&self.space.point_of(config))
        })
    }
}

/// Trials 0, 3, 7, 12, 18 and so on: the gaps grow by one each time.
fn is_guided(trial: u32) -> bool {
    let square = 8 * u64::from(trial) + 25;
    square.isqrt().pow(2) == square
}

fn draw_near(value: &Value, domain: &Domain, rng: &mut Random) -> Value {
    let unit = match domain.unit_of(value) {
        // Reflected at the bounds.
        Some(unit) if domain.is_ordered() => {
            1.0 - (1.0 - (unit + SPREAD * rng.normal()).abs()).abs()
        }
        Some(unit) if rng.bernoulli(KEEP_CATEGORY) => unit,
        _ => rng.uniform(),
    };
    domain.at(unit)
}
