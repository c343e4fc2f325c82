use super::*;
use crate::models::Models;
use crate::program::FOLDER;
use crate::space::Space;

fn plain() -> Spec {
    let mut spec = Spec::new("a", Space::default(), 4, 9);
    spec.models = Models(vec![[("family".to_owned(), "trees".into())].into()]);
    spec
}

fn command() -> Spec {
    let mut spec = plain();
    let model = [("family", "command"), ("command", "true"), (FOLDER, ".")];
    spec.models = Models(vec![model.map(|(name, value)| (name.to_owned(), value.into())).into()]);
    spec.program = Some(ProgramSpec { keeps_slots: true, ..ProgramSpec::default() });
    spec
}

fn written(spec: &Spec) -> Vec<u8> {
    let mut encoder = Encoder::new(Vec::new());
    encode(spec, &mut encoder, &mut ()).unwrap();
    encoder.into_writer()
}

fn read(bytes: &[u8]) -> Spec {
    decode(&mut Decoder::new(bytes), &mut ()).unwrap()
}

/// Without the field that format 12 has added.
fn in_format_11(bytes: &[u8]) -> Vec<u8> {
    [vec![0x80 + CONVERTED as u8], fields(bytes).unwrap()[..CONVERTED].concat()].concat()
}

/// As a release without any flag has stored it.
fn read_without_flags(spec: &Spec) -> Spec {
    read(&in_format_11(&minicbor::to_vec(spec).unwrap()))
}

#[test]
fn a_command_is_written_with_the_flags_of_protocol_14() {
    let bytes = written(&command());
    let set: Vec<_> =
        FLAGS.iter().map(|flag| flag.0).filter(|path| has_flag(&bytes, path)).collect();
    assert_eq!(set, [[PROGRAM, 5], [PROGRAM, 7], [PROGRAM, 8], [PROGRAM, 14]]);
    assert_eq!(read(&bytes), command());
}

#[test]
fn a_study_with_all_its_flags_is_not_converted() {
    assert_eq!(read(&in_format_11(&written(&command()))), command());
    assert_eq!(read_without_flags(&plain()), plain());
}

#[test]
fn a_study_that_lacks_a_flag_is_converted_and_stays_so() {
    let converted = read_without_flags(&command());
    assert_eq!(converted, Spec { converted: true, ..command() });
    assert_eq!(read(&written(&converted)), converted);
}

#[test]
fn user_code_of_format_2_gets_the_default_settings() {
    let converted = read_without_flags(&Spec { program: None, ..command() });
    assert_eq!(converted, Spec { converted: true, ..command() });
}

#[test]
fn auto_without_legs_becomes_successive_halving() {
    for (inputs, expected) in [
        (Inputs::Named { lag: 8 }, PolicyKind::Halving { min_epochs: 2, eta: 3, cohort: 16 }),
        (Inputs::Arrived, PolicyKind::Asha { min_epochs: 2, eta: 3 }),
    ] {
        let mut spec = plain();
        spec.search.policy = PolicyKind::Auto { min_epochs: 2, cohort: 16 };
        spec.search.inputs = inputs;
        let converted = read_without_flags(&spec);
        assert_eq!((converted.search.policy, converted.converted), (expected, true));

        spec.derive_settings();
        assert_eq!(read(&in_format_11(&written(&spec))), spec);
    }
}

#[test]
fn a_warm_start_gets_its_order() {
    let mut spec = plain();
    spec.search.sampler = SamplerKind::Tpe;
    let known = |value| Known { config: Default::default(), values: vec![value] };
    spec.search.known = vec![known(2.0), known(1.0)];
    let converted = read_without_flags(&spec);
    assert_eq!((converted.search.known_order, converted.converted), (Some(vec![vec![1, 0]]), true));
    assert_eq!(converted.search.known, spec.search.known);
}
