use super::*;
use crate::Holdout;
use std::fs;
use std::sync::Arc;

/// Plans a table that is also its own validation set, and returns the validation rows.
fn read(name: &str, text: &str, raw: &RawSpec) -> Result<(RawPlan, Vec<String>), DataError> {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join(name), text).unwrap();
    let source = Source { folder: folder.path().to_owned(), ..Source::at(name) };
    let spec = DataSpec { validation: Holdout::File(source.clone()), ..DataSpec::of(source) };
    let plan = raw.plan(&spec, Arc::new(|_| ()))?;
    let text = fs::read_to_string(plan.write_partitions(folder.path())?.validation.path).unwrap();
    Ok((plan, text.lines().skip(1).map(str::to_owned).collect()))
}

fn targets_of(names: &[&str]) -> RawSpec {
    RawSpec { targets: names.iter().map(|name| ColumnRef::from(*name)).collect(), weight: None }
}

#[test]
fn cells_arrive_as_they_were_written() {
    let text = "text,zip,t0,ids,x,y\n\" a,\nb \",00501,101,\"[1, 2]\",.5,pos\nNA,10001,101,[3],NA,neg\n Total,10002,101,\"[]\",1e3,pos\n";
    let (plan, rows) = read("a.csv", text, &targets_of(&["y"])).unwrap();
    assert_eq!(
        plan.problem.task,
        Task::Classification { labels: vec!["neg".into(), "pos".into()] }
    );
    let expected = [
        r#"[1," a,\nb ","00501",101,[1,2],0.5,"pos"]"#,
        r#"[0,"NA","10001",101,[3],null,"neg"]"#,
        r#"[1," Total","10002",101,[],1000.0,"pos"]"#,
    ];
    assert_eq!(rows, expected);
    let kinds: Vec<ColumnType> = plan.schema.columns.iter().map(|column| column.kind).collect();
    assert_eq!(
        kinds,
        [
            ColumnType::Text,
            ColumnType::Text,
            ColumnType::Integer,
            ColumnType::Object,
            ColumnType::Float,
            ColumnType::Text
        ]
    );
}

#[test]
fn json_keeps_lists_large_integers_and_several_targets() {
    let text = "{\"v\": [1, 2], \"id\": 9007199254740993, \"b\": 1.5, \"a\": 2}\n{\"a\": 3, \"b\": 2, \"id\": 1, \"v\": [3, 4], \"late\": \"x\"}\n";
    let (plan, rows) = read("a.jsonl", text, &targets_of(&["a", "b"])).unwrap();
    assert_eq!(plan.problem.task, Task::Own);
    assert_eq!(plan.schema.columns[0].kind, ColumnType::Integers);
    assert_eq!(rows, ["[null,[1,2],9007199254740993,1.5,2,null]", "[null,[3,4],1,2,3,\"x\"]"]);
}

#[test]
fn regression_target_is_unscaled_and_invalid_weight_is_reported() {
    let raw = RawSpec { weight: Some("w".into()), ..targets_of(&["y"]) };
    let (plan, rows) = read("a.csv", "w,y\n1,10.5\n2,\n0,30\n", &raw).unwrap();
    assert_eq!(rows, ["[10.5,1,10.5]", "[30.0,0,30]"]);
    let partition = format!("\n{}", rows.join("\n"));
    assert_eq!(
        targets(partition.as_bytes(), &plan.problem.task).unwrap(),
        Target::Values(vec![10.5, 30.0])
    );
    let error = read("a.csv", "w,y\n1,10.5\n-1,2\n", &raw).err().unwrap().to_string();
    assert!(error.ends_with("a.csv:3: w = \"-1\", expected a number of at least 0"), "{error}");
}
