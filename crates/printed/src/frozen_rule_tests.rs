//! Logs as libraries and people print them, each with its expected values.

use super::*;
use crate::without_escapes;
use proptest::prelude::*;

fn reader(metric: &str, patterns: &[&str], log: &str) -> MetricReader {
    let patterns = patterns.iter().map(|pattern| (*pattern).to_owned()).collect();
    let mut reader = MetricReader::new(Options {
        metrics: vec![metric.to_owned()],
        patterns,
        ..Options::default()
    })
    .unwrap();
    for line in log.split_inclusive(['\r', '\n']) {
        reader.add_line(&without_escapes(line));
    }
    reader.finish();
    reader
}

fn values_with(metric: &str, patterns: &[&str], log: &str) -> Result<Vec<f64>, String> {
    let reader = reader(metric, patterns, log);
    reader.findings.error.map_or(
        Ok(reader.findings.epochs.ready.iter().map(|metrics| metrics[metric]).collect()),
        Err,
    )
}

fn values(metric: &str, log: &str) -> Result<Vec<f64>, String> {
    values_with(metric, &[], log)
}

#[test]
fn the_usual_forms_are_read() {
    for line in [
        "acc: 0.75",
        "acc=75%",
        "acc: (75%)",
        "acc = 7.5e-1.",
        "acc: 75 %",
        "{\"m\": {\"acc\": 0.75}}",
        "{'acc': '0.75', 'epoch': '1'}",
        "{'acc': np.float64(0.75)}",
        "acc: tensor([0.7500], device='cuda:0')",
        "acc tensor(0.7500, grad_fn=<Mean>)",
        "acc: tf.Tensor(0.75, shape=())",
        "acc: Array(0.75, dtype=float32)",
        "held out, acc: 150/200 (75%)",
        "| epoch 1 | acc 0.75 | seconds 3",
        "[9]\tacc:0.75+0.01",
        "acc=0.75 +2+3",
        "acc: 75 ± 2%",
        "\x1b[32macc\x1b[0m: \x1b[1m0.75\x1b[0m",
        "Epoch 2: 100%|#####| 6/6 [00:01<00:00, acc=0.75]",
        "epoch  loss  acc\n-----\n1      0.4   0.75",
        "epoch,acc\n1,0.75",
        "│   acc   │   0.75   │",
        "acc: 0.1\racc: 0.75\n",
        "32/32 ━━━━ 0s 2ms/step - acc: 0.75 - val_acc: 0.5",
        "2026-01-02 10:00:00,123 INFO:root:acc: 0.75",
        "acc: 0.75, best acc: 0.9",
        "the acc is 0.75",
        "acc: 0.5 -> 0.75",
        "Mean acc: 0.75\nStd acc: 0.01",
        "Class  acc  AP): 100%|##| 4/4 [00:01<00:00,  3.1it/s]\nall  0.75  0.4",
    ] {
        assert_eq!(values("acc", line), Ok(vec![0.75]), "{line}");
    }
}

#[test]
fn names_may_have_several_words() {
    for (name, log) in [
        ("val loss", "train loss: 1 val loss: 2"),
        ("val Acc", "train Loss: 0 Acc: 1\nval Loss: 0 Acc: 2\nBest val Acc: 3"),
        ("test loss", "Train set: Average loss: 1\nTest set: Average loss: 2, Accuracy: 1/2"),
        ("val loss", "{\"train\": {\"loss\": 1}, \"val\": {\"loss\": 2}}"),
        ("val loss", "{\"loss\": 1, \"split\": \"train\"}\n{\"loss\": 2, \"split\": \"val\"}"),
        ("val loss", "Validation results\n---\nloss: 2\nTraining results\nloss: 1"),
        ("val loss", "Training\nloss: 1\nValidation\nloss: 2"),
        ("final loss", "loss: 1\nfinal loss: 2"),
        ("valid_1's l2", "[1]\ttraining's l2: 1\tvalid_1's l2: 2"),
        ("validation_1-rmse", "[0]\tvalidation_0-rmse:1\tvalidation_1-rmse:2"),
        ("mAP(B)", "mAP(A): 1 mAP(B): 2"),
        ("top 5", "top 1: 1 top 5: 2"),
        ("Validation Loss", "Epoch\tTraining Loss\tValidation Loss\n1\t1\t2"),
    ] {
        assert_eq!(values(name, log), Ok(vec![2.0]), "{log}");
    }
}

#[test]
fn a_number_is_parsed_completely_or_rejected() {
    assert!(values("params", "params: 101 K").is_err());
    for (text, value) in [
        ("1,234.5", 1234.5),
        ("1,234,567", 1_234_567.0),
        ("−2", -2.0),
        ("93.3%", 0.933),
        ("1.e-3,", 1e-3),
    ] {
        assert_eq!(values("x", &format!("x: {text}")), Ok(vec![value]));
    }
    for text in [
        "0,75",
        "1,234",
        "1.234,5",
        "1 234.5",
        "1'234",
        "1_000",
        "1.5k",
        "1.2.3",
        "01:30",
        "0.5/0.7",
        "0.5 / 0.7",
        "91/81",
        "1e",
        "0x1f",
    ] {
        assert!(
            values("x", &format!("x: {text}")).unwrap_err().contains(&format!("{text:?}")),
            "{text}"
        );
    }
}

#[test]
fn a_pattern_cannot_cut_a_number_short() {
    let read = |pattern, line| values_with("x", &[pattern], line);
    assert_eq!(read(r"got ([\d.]+)", "got 1.5 points\ngot 2."), Ok(vec![1.5, 2.0]));
    assert_eq!(read(r"(\d+) -> (?<x>\S+)", "3 -> 1e-3"), Ok(vec![1e-3]));
    for line in ["got 1.5e-3", "got -1.5", "got 1,234.5"] {
        assert!(read(r"([\d.]+)", line).is_err(), "{line}");
    }
    assert!(read(r"got.*(\d\.\d+)", "got 12.5").is_err());
}

#[test]
fn an_ambiguous_name_quotes_both_lines_and_a_name_that_works() {
    for (log, fix) in [
        ("train loss: 1\nval loss: 2", "val loss"),
        ("train loss 1, val loss 2", "val loss"),
        ("loss: 1\n[test] loss: 2", "test loss"),
        ("Top 1 loss: 1\nTop 5 loss: 2", "top 5 loss"),
        ("loss: 1 (train)\nloss: 2 (validation)", "validation loss"),
        ("Train: 0 [ 8/9 (90%)] loss: 7 (1)\nTest: [ 5/5] loss: 7 ( 2)", "test loss"),
        ("loss: 1 (train) 2 (val)", "val loss"),
        ("policy loss: 1\nvalue loss: 2", "value loss"),
        ("Train | loss: 2\nValid | loss: 2", "valid loss"),
    ] {
        let error = values("loss", log).unwrap_err();
        assert!(
            log.lines().all(|line| error.contains(line))
                && error.contains(&format!("metric = {fix:?}")),
            "{error}"
        );
        assert_eq!(values(fix, log), Ok(vec![2.0]));
    }
    assert!(
        values("loss", "epoch 1 loss: 1\nepoch 1 loss: 2")
            .unwrap_err()
            .contains("more than once in epoch 1")
    );
}

#[test]
fn batches_bars_and_summaries_are_not_epochs() {
    for (log, warns) in [
        (
            "epoch 1 batch 0 loss: 9\nepoch 1 validation loss: 1\nepoch 2 batch 0 loss: 9\nepoch 2 validation loss: 2",
            false,
        ),
        (
            "Train Epoch: 1 [0/64]\tloss: 9\nTest loss: 1\nTrain Epoch: 2 [0/64]\tloss: 9\nTest loss: 2",
            false,
        ),
        (
            "epoch 1 loss: 1\nepoch 1 loss: 1\nsaving model with loss 1\nepoch 2 loss: 2\nfinal loss: 1",
            false,
        ),
        (
            "Epoch [1/2], Step [1/2], loss: 9\nEpoch [1/2], Step [2/2], loss: 1\nEpoch [2/2], Step [2/2], loss: 2",
            true,
        ),
        (
            "loss: 9 [  64/600]\nloss: 8 [ 128/600]\nAvg loss: 1\nloss: 9 [  64/600]\nAvg loss: 2",
            false,
        ),
        (
            "Epoch: [0][1/9] loss 9 (9)\nTest: [1/5] loss 8 (8)\n * loss 1\nTest: [1/5] loss 8\n * loss 2",
            false,
        ),
        (
            "Test: [0/5] loss: 9 (9)\nTest: [5/5] loss: 9 ( 1)\nTest: [0/5] loss: 9\nTest: [5/5] loss: 9 (2)",
            true,
        ),
        ("loss: 1\n\r 50%|# | 1/2 [00:01<00:01, 1.0it/s, loss=9]loss: 2\n", false),
        ("[1]\tloss: 1\n[2]\tloss: 2\nEarly stopping, best iteration is:\n[1]\tloss: 1", false),
        (
            "Epoch 1/2\n1/3 ━ 1ms/step - loss: 9\n3/3 ━ 1ms/step - loss: 1\nEpoch 2/2\n\
             3/3 ━ 1ms/step - loss: 2\n2/2 ━ 1ms/step - loss: 0",
            false,
        ),
        ("[1,  10] loss: 9\n[1,  20] loss: 1\n[2,  10] loss: 2", true),
        (
            "Epoch 0: 100%|#| [loss=1]\rEpoch 1: 100%|#| [loss=1]\rEpoch 1: 100%|#| [loss=2]\n│ loss │ 2.0001 │",
            true,
        ),
    ] {
        assert_eq!(values("loss", log), Ok(vec![1.0, 2.0]), "{log}");
        assert_eq!(reader("loss", &[], log).findings.warnings.len(), usize::from(warns), "{log}");
    }
}

#[test]
fn other_metrics_never_move_to_another_epoch() {
    let log = "train loss: 1\nval loss: 1 acc: 1\nf1: 1\ntrain loss: 2\nval loss: 2 acc: 2\nf1: 2";
    let epoch =
        |value| ["train loss", "val loss", "val acc"].map(|name| (name.to_owned(), value)).into();
    assert_eq!(
        reader("val loss", &[], log).findings.epochs.ready,
        [1.0, 2.0].map::<_, Metrics>(epoch)
    );
}

proptest! {
    #[test]
    fn any_float_is_read_exactly(value in prop::num::f64::NORMAL) {
        prop_assert_eq!(values("x", &format!("x: {value:e}, y: 1\nx={value}")), Ok(vec![value; 2]));
    }

    #[test]
    fn no_log_panics(log in r"(val|loss|epoch|é|−|│|±|[ :=,.%/()\[\]'\n\r01e-]){0,40}") {
        for patterns in [&[][..], &[r"loss(.{0,3})"]] {
            prop_assert!(reader("val loss", patterns, &log).findings.epochs.ready.len() <= log.len());
        }
    }
}
