//! Wording that is not known to be safe stops the study or gives a warning, and the advice works.

use super::tests::{choices, findings, options, patterns, read};
use super::*;

fn warnings(metric: &str, pattern: Option<&str>, epochs: u32, log: &str) -> Vec<String> {
    let Findings { warnings, error, .. } = findings(options(metric, pattern, epochs), log);
    assert_eq!(error, None, "{log}");
    warnings.into_iter().collect()
}

/// What each pattern of the only warning reads. None of them may leave a warning.
fn choices_of_warning(metric: &str, epochs: u32, log: &str) -> Vec<Vec<f64>> {
    let [warning] = &warnings(metric, None, epochs, log)[..] else { panic!("{log}") };
    let apply = |pattern| {
        assert_eq!(warnings(metric, Some(pattern), epochs, log), [""; 0], "{warning}");
        read(metric, Some(pattern), epochs, log).unwrap()
    };
    patterns(warning).into_iter().map(apply).collect()
}

/// What each pattern reads that is offered for a missing or unreadable metric.
fn suggested(metric: &str, epochs: u32, log: &str) -> Vec<Vec<f64>> {
    let mut reader = MetricReader::new(options(metric, None, epochs)).unwrap();
    log.lines().for_each(|line| reader.add_line(line));
    reader.finish();
    assert!(reader.tracked[0].source.is_empty(), "{log}");
    let message = reader.findings.error.clone().unwrap_or_else(|| reader.hint(metric));
    let apply = |pattern| read(metric, Some(pattern), epochs, log).unwrap();
    patterns(&message).into_iter().map(apply).collect()
}

#[test]
fn known_wording_gives_no_warning() {
    for log in [
        "final test acc: 0.75",
        "acc 0.75 loss 0.5",
        "acc=0.75 data=wiki",
        "model=tree acc=0.75",
        "INFO:root:acc: 0.75",
        "[worker] epoch 1 acc - 0.75",
        "acc: 0.75 on the test set",
        "acc: 0.75, writing results",
        "acc: 0.75 after 3 epochs",
        "acc of the model on the 200 test images: 75 %",
        "acc (macro): 0.75",
        "reached 0.75 test acc",
        "acc: 0.75\nacc rose to 75%",
        "acc weight: 0.5\nacc: 0.75",
        "metric: acc, lr: 0.5\nacc: 0.75",
    ] {
        assert_eq!(read("acc", None, 1, log), Ok(vec![0.75]), "{log}");
        assert_eq!(warnings("acc", None, 1, log), [""; 0], "{log}");
    }
}

#[test]
fn unknown_wording_beside_another_number_stops() {
    for log in [
        "acc (50% interval): 0.25",
        "acc 50% CI from 0.25",
        "0.25 acc with a spread of 0.5",
        "acc 0.5 untuned, 0.25 tuned",
        "acc: 0.5, down to 0.25",
        "acc = 0.5 + 0.25",
        "acc: 0.5 (train), held-out: 0.25",
        "naive acc: 0.5\nour ACC is roughly 0.25",
    ] {
        for epochs in [1, 3] {
            assert_eq!(choices("acc", epochs, log), [[0.5], [0.25]], "{log}");
        }
    }
    assert_eq!(choices("acc", 1, "acc: 20 of 80"), [[20.0], [80.0]]);
    assert_eq!(choices("acc", 1, "acc 5 way 0.25"), [[5.0], [0.25]]);
}

#[test]
fn unknown_wording_around_the_only_number_is_said() {
    for (log, word) in [
        ("setup: teacher acc 0.5", "teacher"),
        ("acc of the teacher: 0.5", "teacher"),
        ("acc: 0.5 (teacher)", "teacher"),
        ("[setup] acc: 0.5", "setup"),
        ("Settings(lr=0.1, acc=0.5)", "Settings"),
        ("epoch 1 exp(acc) = 0.5", "exp("),
        ("100 - acc: 0.5", "100 -"),
        ("acc: - 0.5", ": -"),
        ("acc > 0.5", ">"),
        ("acc: (0.5)", ": ("),
        ("acc: 0.5 volts loss 0.1", "volts"),
        ("acc: 0.5 ms", "ms"),
        ("acc: 0.5 MB time: 3", "MB"),
    ] {
        assert!(warnings("acc", None, 1, log)[0].contains(&format!("{word:?}")), "{log}");
        assert_eq!(choices_of_warning("acc", 1, log), [[0.5]], "{log}");
    }
    assert_eq!(warnings("teacher acc", None, 1, "teacher acc 0.5"), [""; 0]);
}

#[test]
fn a_number_beside_the_name_on_another_line_is_said() {
    for other in [
        "acc climbed to 0.25",
        "acc, once tuned, is near 0.25",
        "Tuned acc:\n0.25",
        "-> after tuning: 0.25",
        "accuracy: 0.25",
    ] {
        let log = format!("acc: 0.5\n{other}");
        assert_eq!(choices_of_warning("acc", 1, &log), [[0.5], [0.25]], "{log}");
    }
    assert_eq!(choices_of_warning("gain", 1, "gain: 5\ngains rose to 20 points"), [[5.0], [20.0]]);
    let log = "val_acc=0.5\nValidation acc: 0.25";
    assert_eq!(choices_of_warning("val_acc", 1, log), [[0.5], [0.25]]);
}

#[test]
fn a_last_line_without_a_number_is_said() {
    let log = "epoch 1 acc: 0.5\nepoch 2 acc: None";
    assert!(warnings("acc", None, 1, log)[0].contains("no number in \"epoch # acc: None\""));
    assert!(read("acc", None, 1, &log.replace("None", "nan")).unwrap()[0].is_nan());
    assert_eq!(warnings("acc", None, 1, &format!("{log}\nepoch 3 acc: 0.75")), [""; 0]);
}

#[test]
fn a_name_may_end_in_a_bracket_after_any_letter() {
    assert_eq!(read("acc (é)", None, 1, "acc (é): 0.5"), Ok(vec![0.5]));
}

#[test]
fn a_program_that_never_exits_is_warned_of_too() {
    let mut reader = MetricReader::new(options("acc", None, 2)).unwrap();
    for line in ["epoch 1 acc: 0.5", "acc tuned to 0.6", "epoch 2 acc: 0.7"] {
        reader.add_line(line);
    }
    assert!(reader.findings.warnings.first().unwrap().contains("\"acc tuned to #\""));
}

#[test]
fn a_warning_is_the_same_in_every_trial_and_epoch() {
    let first = warnings("acc", None, 2, "epoch 1 aux acc 0.5\nepoch 2 aux acc 0.6");
    assert_eq!(first.len(), 1);
    assert_eq!(first, warnings("acc", None, 2, "epoch 1 aux acc 0.125\nepoch 2 aux acc 1.0"));
}

#[test]
fn values_in_different_units_are_never_compared() {
    let warning = warnings("delay", None, 1, "delay: 800 ms").remove(0);
    assert_eq!(read("delay", Some(patterns(&warning)[0]), 1, "delay: 1.5 s"), Ok(vec![]));
    let log = "epoch 1 delay: 800 ms\nepoch 2 delay: 1.5 s";
    assert!(read("delay", None, 2, log).unwrap_err().contains("changes its unit"));
}

#[test]
fn a_missing_or_unreadable_metric_comes_with_patterns() {
    for log in ["acc@3: 0.5", "acc rose to 0.5", "acc:\n0.5", "acc: 0.5ms", "lr: 2, accuracy: 0.5"]
    {
        assert_eq!(suggested("acc", 1, log), [[0.5]], "{log}");
    }
    assert_eq!(suggested("acc", 1, "loss/acc: 0.5/0.25"), [[0.5], [0.25]]);
    assert_eq!(suggested("acc", 2, "epoch 1 acc@3: 0.5\nepoch 2 acc@3: 0.25"), [[0.5, 0.25]]);
}

#[test]
fn no_pattern_is_offered_for_part_of_a_number() {
    for log in ["acc: 0,75", "acc: 1 234.5", "acc: 2m 30s", "acc: 7.5 x 10^-1", "acc: 7.5×10^2"] {
        assert!(read("acc", None, 1, log).unwrap_err().contains("cannot be fully parsed"), "{log}");
        assert!(suggested("acc", 1, log).is_empty(), "{log}");
    }
}
