//! Outputs with one source are read. For the others, every setting that the message offers is tried.

use super::*;
use crate::without_escapes;
use proptest::prelude::*;

pub(super) fn options(metric: &str, pattern: Option<&str>, epochs: u32) -> Options {
    Options {
        metrics: vec![metric.to_owned()],
        patterns: pattern.map(str::to_owned).into_iter().collect(),
        epochs,
        single_epoch: epochs == 1,
        ..Options::default()
    }
}

pub(super) fn findings(options: Options, log: &str) -> Findings {
    let mut reader = MetricReader::new(options).unwrap();
    for line in log.split_inclusive(['\r', '\n']) {
        reader.add_line(&without_escapes(line));
    }
    reader.finish();
    reader.findings
}

pub(super) fn read(
    metric: &str,
    pattern: Option<&str>,
    epochs: u32,
    log: &str,
) -> Result<Vec<f64>, String> {
    let Findings { epochs, error, .. } = findings(options(metric, pattern, epochs), log);
    let all = epochs.ready.iter().chain([&epochs.current]);
    error.map_or(Ok(all.filter_map(|metrics| metrics.get(metric).copied()).collect()), Err)
}

/// The patterns in a message. Each must be a literal string of TOML.
pub(super) fn patterns(message: &str) -> Vec<&str> {
    let mut found = Vec::new();
    for line in message.lines() {
        if let Some((_, rest)) = line.split_once("pattern = '") {
            let pattern = rest.strip_suffix('\'').unwrap();
            assert!(!pattern.contains('\'') && !pattern.contains(char::is_control), "{pattern}");
            found.push(pattern);
        }
    }
    found
}

/// What each pattern of the message about `log` reads from `later`.
fn choices_for(metric: &str, epochs: u32, log: &str, later: &str) -> Vec<Vec<f64>> {
    let message = read(metric, None, epochs, log).expect_err(log);
    assert!(!message.contains("no pattern"), "{message}");
    let apply = |pattern| read(metric, Some(pattern), epochs, later).expect(&message);
    patterns(&message).into_iter().map(apply).collect()
}

pub(super) fn choices(metric: &str, epochs: u32, log: &str) -> Vec<Vec<f64>> {
    choices_for(metric, epochs, log, log)
}

#[test]
fn the_usual_forms_are_read() {
    for log in [
        "acc: 0.75",
        "Acc=75%",
        "acc: 75 %",
        "acc = 7.5e-1.",
        "{'acc': '0.75', 'epoch': '1'}",
        "{\"m\": {\"acc\": 0.75}}",
        "{'acc': np.float64(0.75)}",
        "acc: tensor([0.7500], device='cuda:0')",
        "held out, acc: 150/200 (75%)",
        "| epoch 1 | acc 0.75 | seconds 3",
        "[9]\tacc:0.75+0.01",
        "acc: 0.75 (+/- 0.02)",
        "acc: 0.75 (12)",
        "acc: 0.75, 3.2s",
        "acc: 0.5 -> 0.75",
        "acc on the 200 held-out rows: 75 %",
        "acc (macro): 0.75",
        "Mean acc: 0.75\nStd acc: 0.01",
        "epoch  loss  acc\n-----\n1      0.4   0.75",
        "epoch,acc\n1,0.75",
        "│   acc   │   0.75   │",
        "acc: 0.1\racc: 0.75\n",
        "wrote reward_-12.pt\nacc: 0.75",
        "32/32 ━━━━ 0s 2ms/step - acc: 0.75 - val_acc: 0.5",
        "2026-01-02 10:00:00,123 INFO:root:acc: 0.75",
        "Class  Rows  acc  AP): 100%|##| 4/4 [00:01<00:00,  3.1it/s]\nall  20  0.75  0.4",
    ] {
        for epochs in [1, 5] {
            assert_eq!(read("acc", None, epochs, log), Ok(vec![0.75]), "{log}");
        }
    }
    assert!(read("acc", None, 1, "acc: 0,75").unwrap_err().contains("cannot be fully parsed"));
}

#[test]
fn a_progression_needs_no_pattern_and_no_warning() {
    for log in [
        "epoch 1 loss: 0.5 (59s)\nepoch 2 loss: 0.25 (1m 2s)",
        "Epoch 1/2\nloss: 0.5\nsaving\nEpoch 2/2\nloss: 0.25",
        "loss: 0.5\nepoch 1 done\nloss: 0.25\nepoch 2 done",
        "step 100 correct 41 loss 0.5\nstep 200 correct 57 loss 0.25",
        "epoch 1 loss 0.5\nepoch 2 loss 0.25 * written to model_2.pt",
        "[0]\tloss:0.5\n[1]\tloss:0.25",
        "INFO: [100] loss=0.5\nINFO: [200] loss=0.25",
        "lr_step=1\nEpoch 1\nloss: 0.5\nEpoch 2\nloss: 0.25",
        "epoch 1 batch 0 loss: 9\nepoch 1 val loss: 0.5\nepoch 2 batch 0 loss: 9\nepoch 2 val loss: 0.25",
        "Train Epoch: 1 [0/64]\tLoss: 9\nTest loss: 0.5\nTrain Epoch: 2 [0/64]\tLoss: 9\nTest loss: 0.25",
        "epoch 1 loss: 0.5\nsaving with loss 0.5\nepoch 2 loss: 0.25\nbest loss: 0.25\nfinal loss: 0.25",
        "new best loss: 0.5\nepoch 1 val loss: 0.5\nnew best loss: 0.25\nepoch 2 val loss: 0.25",
        "epoch 1 loss: 0.5\nepoch 2 loss: 0.25\nBest val loss: 0.25",
        "epoch 1 loss: 0.5\nepoch 1 loss: 0.5\nepoch 2 loss: 0.25\nepoch 2 loss: 0.25",
        "epoch 1 loss: 0.5 (best epoch 1)\nepoch 2 loss: 0.25 (best epoch 1)",
        "epoch  loss  cp  time\n    1  0.5    +  3.25\n    2  0.25      3.25",
        "Epoch 1/2\n1/3 ━ 1ms/step - loss: 9\n3/3 ━ 1s 1ms/step - loss: 0.5\nEpoch 2/2\n3/3 ━ 9us/step - loss: 0.25",
    ] {
        assert_eq!(read("loss", None, 2, log), Ok(vec![0.5, 0.25]), "{log}");
        assert_eq!(read("loss", None, 1, log), Ok(vec![0.25]), "{log}");
        for epochs in [1, 2] {
            assert_eq!(findings(options("loss", None, epochs), log).warnings, [].into(), "{log}");
        }
    }
}

#[test]
fn bars_and_batches_count_with_a_warning_if_nothing_else_has_the_metric() {
    for log in [
        "Epoch: 1 8/16 loss: 9\nEpoch: 1 16/16 loss: 1\nEpoch: 2 8/16 loss: 2",
        "[1,  10] loss: 9\n[1,  20] loss: 1\n[2,  10] loss: 2",
        "Test: [0/5] loss: 9 (9)\nTest: [5/5] loss: 9 ( 1)\nTest: [0/5] loss: 9\nTest: [5/5] loss: 9 (2)",
        "Epoch 0: 100%|#| [loss=1]\rEpoch 1: 0%| | [loss=1]\rEpoch 1: 100%|#| [lr=1, loss=2]\n│ loss │ 2 │",
    ] {
        assert_eq!(read("loss", None, 2, log), Ok(vec![1.0, 2.0]), "{log}");
        assert_eq!(findings(options("loss", None, 2), log).warnings.len(), 1, "{log}");
        let resuming = Options { resumes: true, ..options("loss", None, 2) };
        assert!(findings(resuming, log).error.unwrap().contains("model.resumes"));
    }
}

#[test]
fn each_of_two_candidates_gets_a_pattern() {
    for log in [
        "Test loss and acc: 0.5 0.25",
        "train, test acc: 0.5, 0.25",
        "train/test acc: 0.5/0.25",
        "acc: 0.5 (0.25)",
        "acc 0.5 val 0.25",
        "acc 0.5 avg 0.25",
        "acc was 0.5, now 0.25",
        "acc: train=0.5 test=0.25",
        "stopped at epoch 7, acc 0.5 on wiki\nstopped at epoch 9, acc 0.25 on news",
        "| acc | 0.5 | 0.25 |",
        "train acc: 0.5\nval acc: 0.25",
        "acc: 0.5\nTest Acc: 0.25",
        "acc: 0.5\nacc on unseen rows: 0.25",
        "acc: 0.5\nfinal acc: 0.25",
        "acc: 0.5\ntest acc => 0.25",
        "acc: 0.5\nreached 0.25 test acc",
        "all: recall: 0.1, acc: 0.5\ncat: recall: 0.1, acc: 0.25",
        "acc=0.5 data=wiki\nacc=0.25 data=news",
        "Class  Images  acc\n  all     100  0.5\n  cat     100  0.25",
        "{'set': 'a', 'acc': 0.5}\n{'set': 'b', 'acc': 0.25}",
        "initial acc: 0.5\nepoch 1 batch 7 acc: 0.25",
        "epoch 1 acc: 0.5\nbest model, holdout acc: 0.25",
        "Training\nacc: 0.5\nValidation\nacc: 0.25",
    ] {
        assert_eq!(choices("acc", 1, log), [[0.5], [0.25]], "{log}");
    }
    assert_eq!(choices("acc", 1, "acc: 20 of 80 = 0.25"), [[20.0], [0.25]]);
    assert_eq!(choices("acc", 1, "0.25 acc 0.5 loss"), [[0.5], [0.25]]);
    assert_eq!(choices("acc", 1, "acc: 0.5\nacc 95% CI: [0.25, 0.75]")[0], [0.5]);
}

#[test]
fn equal_lines_are_told_apart_by_index_heading_or_position() {
    for log in [
        "class 1 acc: 0.5\nclass 10 acc: 0.25",
        "acc=0.5 (h=1)\nacc=0.25 (h=24)",
        "year 2019 acc 0.5\nyear 2020 acc 0.25",
        "Task A\nstep 10 acc 0.5\nTask B\nstep 20 acc 0.25",
        "Subject: 1\nacc: 0.5\nSubject: 2\nacc: 0.25",
        "horizon=1 acc=0.5\nhorizon=2 acc=0.25",
        "Fold 1\nloss: 1.5\nacc: 0.5\nFold 2\nloss: 1.5\nacc: 0.25",
        "== wiki ==\nacc: 0.5\n== news ==\nacc: 0.25",
        "epoch 1 acc: 0.5\nepoch 1 acc: 0.25",
        "epoch 1\nepoch 2\nacc: 0.5\nepoch 1\nepoch 2\nepoch 3\nacc: 0.25",
        "epoch 1 acc: 0.1\nepoch 2 acc: 0.5\nepoch 1 acc: 0.1\nepoch 2 acc: 0.1\nepoch 3 acc: 0.25",
    ] {
        // The third choice is the last line, whichever that is.
        assert_eq!(choices("acc", 1, log), [[0.5], [0.25], [0.25]], "{log}");
    }
}

#[test]
fn with_several_epochs_each_pattern_reads_a_whole_series() {
    for log in [
        "epoch 1 train acc: 1\nepoch 1 val acc: 3\nepoch 2 train acc: 2\nepoch 2 val acc: 4",
        "epoch 1 acc: 1\nepoch 1 acc: 3\nepoch 2 acc: 2\nepoch 2 acc: 4",
        "Epoch 1\nacc: 1\nacc: 3\nEpoch 2\nacc: 2\nacc: 4",
        "wiki\nacc: 1\nnews\nacc: 3\nwiki\nacc: 2\nnews\nacc: 4",
        "Fold 1\nepoch 1 acc: 1\nepoch 2 acc: 2\nFold 2\nepoch 1 acc: 3\nepoch 2 acc: 4",
        "Epoch 1/2\nacc: 1\nEpoch 2/2\nacc: 2\nEpoch 1/2\nacc: 3\nEpoch 2/2\nacc: 4",
        "epoch 1 acc: 1\nepoch 2 acc: 2\nepoch 1 acc: 3\nepoch 2 acc: 4",
    ] {
        assert_eq!(choices("acc", 2, log)[..2], [[1.0, 2.0], [3.0, 4.0]], "{log}");
    }
}

#[test]
fn an_unknown_counter_can_be_confirmed() {
    for log in
        ["Durchlauf 1 acc: 0.5\nDurchlauf 2 acc: 0.25", "epoch 1 acc: 0.5\nepoch 1 acc: 0.25"]
    {
        assert_eq!(choices("acc", 2, log).last().unwrap(), &[0.5, 0.25]);
    }
}

#[test]
fn rows_that_happen_to_be_equal_are_still_ambiguous() {
    for log in [
        "train acc: 1.0\nval acc: X",
        "acc: 1.0\ntest acc: X",
        "cat acc: 1.0\ndog acc: X",
        "class 0 acc: 1.0\nclass 1 acc: X",
        "wiki\nacc: 1.0\nnews\nacc: X",
        "acc: 1.0, X",
        "Best val acc: 1.0\nTest acc: X",
        "Test acc: 1.0\nBest val acc: X",
        "Best acc: 1.0\nTest acc: X",
        "Best acc: 1.0\nFinal acc: X",
    ] {
        let found = choices_for("acc", 1, &log.replace('X', "1.0"), &log.replace('X', "0.5"));
        assert_eq!(found[..2], [[1.0], [0.5]], "{log}");
    }
}

#[test]
fn a_suggested_name_works() {
    let log = "train loss: 1 acc: 0.5\nval loss: 2 acc: 0.25";
    assert!(read("acc", None, 1, log).unwrap_err().contains("or metric = \"val acc\""));
    assert_eq!(read("val acc", None, 1, log), Ok(vec![0.25]));
}

#[test]
fn a_pattern_that_matches_several_series_is_refined() {
    for log in ["train got 0.5\nval got 0.25", "fold 1 got 0.5\nfold 2 got 0.25"] {
        let message = read("x", Some(r"got (\S+)"), 1, log).unwrap_err();
        let values: Vec<_> = patterns(&message)
            .into_iter()
            .map(|pattern| read("x", Some(pattern), 1, log))
            .collect();
        assert_eq!(values[..2], [Ok(vec![0.5]), Ok(vec![0.25])], "{message}");
    }
}

#[test]
fn a_pattern_spans_lines_only_where_it_could_not_match_one() {
    let log = "A\nx 1\nx 2\nB\nx 3\nx 4\nA\nx 5";
    for (pattern, expected) in [
        (r"x (\S+)", &[1.0, 2.0, 3.0, 4.0, 5.0][..]),
        (r"x[^\n](\S+)\n?", &[1.0, 2.0, 3.0, 4.0, 5.0]),
        (r"(?i)a\nX (\S+)", &[1.0, 5.0]),
        (r"(A|B)\nx\nx (\S+)", &[2.0, 4.0]),
        (r"B\nx (\S+)\nA", &[3.0, 4.0]),
        (r"\A\nA\nx (\S+)", &[1.0]),
        (r"x (\S+)\n\z", &[5.0]),
    ] {
        assert_eq!(read("x", Some(pattern), 9, log).unwrap(), expected, "{pattern}");
    }
}

#[test]
fn a_pattern_does_not_rely_on_a_searched_value() {
    let log = |model| format!("cat: {model} f1=0.5\ndog: {model} f1=0.25");
    let options =
        Options { searched_words: vec!["resnet-18".to_owned()], ..options("f1", None, 1) };
    let message = findings(options, &log("resnet-18")).error.unwrap();
    assert_eq!(read("f1", Some(patterns(&message)[0]), 1, &log("vit")), Ok(vec![0.5]));
}

#[test]
fn the_pattern_for_a_second_metric_leaves_the_first_alone() {
    let log = "loss: 1\ncat top-1: 0.5\ndog top-1: 0.25";
    let both =
        Options { metrics: vec!["loss".to_owned(), "top-1".to_owned()], ..options("", None, 1) };
    let message = findings(both.clone(), log).error.unwrap();
    let found = findings(Options { patterns: vec![patterns(&message)[0].to_owned()], ..both }, log);
    assert_eq!((found.epochs.current["loss"], found.epochs.current["top-1"]), (1.0, 0.5));
    assert_eq!(found.epochs.line.unwrap(), "loss: 1");
}

#[test]
fn the_last_of_unnumbered_lines_counts_with_a_warning_that_its_pattern_ends() {
    let log = "loss: 0.5\nloss: 0.25";
    let warning = findings(options("loss", None, 1), log).warnings.pop_first().unwrap();
    let confirmed = findings(options("loss", Some(patterns(&warning)[0]), 1), log);
    assert_eq!((confirmed.epochs.current["loss"], confirmed.warnings.len()), (0.25, 0));
    assert_eq!(read("loss", None, 1, log), Ok(vec![0.25]));
}

#[test]
fn an_evaluation_after_the_epochs_is_said_and_can_be_chosen() {
    let log = "epoch 1 loss: 0.5\nepoch 2 loss: 0.25\nloss: 0.75";
    assert_eq!(read("loss", None, 2, log), Ok(vec![0.5, 0.25]));
    let warning = findings(options("loss", None, 2), log).warnings.pop_first().unwrap();
    assert!(warning.contains("set budget.epochs = 1"));
    assert_eq!(choices("loss", 1, log), [[0.25], [0.75]]);
}

#[test]
fn each_epoch_has_its_line_and_its_other_metrics() {
    let log = "train loss: 1\nval loss: 1 acc: 1\nf1: 1\ntrain loss: 2\nval loss: 2 acc: 2\nf1: 2";
    let epochs = findings(options("val loss", None, 2), log).epochs;
    let epoch =
        |value| ["train loss", "val loss", "val acc"].map(|name| (name.to_owned(), value)).into();
    assert_eq!(epochs.ready, [1.0, 2.0].map::<_, Metrics>(epoch));
    assert_eq!(
        epochs.lines,
        ["val loss: 1 acc: 1", "val loss: 2 acc: 2"].map(|line| Some(line.to_owned()))
    );
}

#[test]
fn of_very_many_rows_the_first_and_the_last_can_be_chosen() {
    const SHOWN: usize = 12;
    let rows: String = (0..200).map(|class| format!("class {class} acc: 0.1\n")).collect();
    let found = choices("acc", 1, &format!("micro acc: 0.5\n{rows}macro acc: 0.25"));
    assert_eq!((found[0][0], found[SHOWN - 1][0]), (0.5, 0.25));
}

/// `N` is a row's name, `I` its index, `V` its value and `T` a number that changes.
const ROWS: [&str; 9] = [
    "N acc: V",
    "12:0I:59 [N] loss=T, acc=V, took Ts",
    "{'name': 'N', 'acc': V, 'time': T}",
    "acc V (N's share)",
    "class I | acc V | took T",
    "Results for N:\n  loss: T\n  acc: V",
    "Fold I\nacc: V",
    "acc: V",
    "N\t(a+b)*\\ acc = tensor(V)",
];

fn log_of(row: &str, values: &[Vec<f64>]) -> String {
    let mut log = String::new();
    for (epoch, rows) in values.iter().enumerate() {
        log += &format!("Epoch {}\n", epoch + 1);
        for (index, value) in rows.iter().enumerate() {
            let row =
                row.replace('V', &format!("{value:?}")).replace('T', &format!("{:?}", value * 3.0));
            log += &row.replace('I', &index.to_string()).replace('N', ["all", "cat", "été"][index]);
            log.push('\n');
        }
    }
    log
}

fn trials() -> impl Strategy<Value = [Vec<Vec<f64>>; 2]> {
    (1..4_usize, 2..4_usize).prop_flat_map(|(epochs, rows)| {
        let value = prop_oneof![-9.0..9.0, 1e-9..1e-7];
        prop::array::uniform2(prop::collection::vec(prop::collection::vec(value, rows), epochs))
    })
}

/// The part of `log` that a program prints before an error stops it.
fn until_stopped(options: Options, log: &str) -> String {
    let mut reader = MetricReader::new(options).unwrap();
    let mut printed = String::new();
    for line in log.split_inclusive(['\r', '\n']) {
        printed += line;
        reader.add_line(line);
        if reader.findings.error.is_some() {
            break;
        }
    }
    printed
}

#[test]
fn a_pattern_offered_before_the_exit_does_not_match_other_kinds_of_line() {
    for log in ["0.5−loss: 1│loss: 1±val \nval loss: 1", "epoch 1 loss: 1ms\nval loss: 2"] {
        let mut offered = 0;
        for own in [None, Some(r"loss(.{0,3})")] {
            assert_ne!(until_stopped(options("loss", own, 1), log), log);
            let message = read("loss", own, 1, log).unwrap_err();
            for pattern in patterns(&message) {
                assert_eq!(read("loss", Some(pattern), 1, log), Ok(vec![1.0]), "{pattern}");
                offered += 1;
            }
        }
        assert!(offered > 0, "{log}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn each_pattern_reads_its_row_in_another_trial(
        row in prop::sample::select(&ROWS[..]),
        [first, later] in trials(),
        is_single: bool,
    ) {
        let epochs = if is_single { 1 } else { 3 };
        let found = choices_for("acc", epochs, &log_of(row, &first), &log_of(row, &later));
        let counted = &later[if is_single { later.len() - 1 } else { 0 }..];
        for index in 0..later[0].len() {
            let expected: Vec<_> = counted.iter().map(|rows| rows[index]).collect();
            prop_assert_eq!(&found[index], &expected);
        }
    }

    #[test]
    fn any_pattern_that_is_offered_reads_a_value(
        log in r"(val |loss|loss: 1|epoch |fold |é|−|│|±|  |0\.5|[ :=,.%/()\[\]'\n\r01e-]){0,40}",
        epochs in 1..3_u32,
    ) {
        for own in [None, Some(r"loss(.{0,3})")] {
            let message = read("loss", own, epochs, &log).err().unwrap_or_default();
            let printed = until_stopped(options("loss", own, epochs), &log);
            for pattern in patterns(&message).into_iter().filter(|_| epochs == 1) {
                prop_assert_eq!(read("loss", Some(pattern), 1, &printed).map(|values| values.len()), Ok(1));
            }
        }
    }
}

#[test]
fn iterations_that_may_be_folds_and_a_contradicting_evaluation_are_said() {
    let warnings = |pattern, log| findings(options("acc", pattern, 1), log).warnings;
    let folds = "Iteration 1 acc 0.81\nIteration 2 acc 0.61\nIteration 3 acc 0.71\n";
    let warning = warnings(None, folds).pop_first().unwrap();
    assert!(warning.contains("wrong for folds"), "{warning}");
    let confirmed = patterns(&warning)[0];
    assert_eq!(read("acc", Some(confirmed), 1, folds), Ok(vec![0.71]));
    assert!(warnings(Some(confirmed), folds).is_empty());
    let as_epochs = folds.replace("Iteration", "Epoch");
    assert!(warnings(None, &as_epochs).is_empty());

    let bar = "eval: 100%|##| 5/5 [00:01<00:00, 4.1it/s, acc=0.81]\nacc: 0.99\n";
    assert!(warnings(None, bar).pop_first().unwrap().contains("names no split"));
    assert!(warnings(Some(r"^acc: (\S+)"), bar).is_empty());
}
