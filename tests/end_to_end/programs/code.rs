//! A study never mixes two versions of its code.

use super::*;

#[test]
fn an_edited_module_pauses_the_study_unless_it_runs_from_a_snapshot() {
    let script = "import net\nif sys.argv[1] == '2' and 'EDIT' in os.environ: open(os.environ['EDIT'], 'w').write('SCALE = 1')\n\
                  print('loss:', net.SCALE * int(sys.argv[1]))";
    let sandbox =
        project(COMMAND, &["search.space.x = [1, 2, 3]", "run.slots = 1", SHARED], script);
    let edited = |extra: &[&str]| {
        let run = sandbox.wallaby(&[&["run", "study.toml", "--run"], extra].concat());
        run.env("EDIT", sandbox.path("net.py").to_str().unwrap()).finish()
    };
    sandbox.write("net.py", "SCALE = 100");
    edited(&["run"]).expect(12).expect_stderr("started: net.py");
    run(&sandbox, "run", &[]).expect(6).expect_stderr("the code has changed: net.py");
    sandbox.wallaby(&["resume", "run"]).finish().expect(6).expect_stderr("started: net.py");
    sandbox.write("net.py", sandbox.read("run/code/net.py"));
    run(&sandbox, "run", &[]).expect(0);
    edited(&["snapshot", "--set", "code.snapshot=true"]).expect(0);
    for name in ["run", "snapshot"] {
        assert!(
            sandbox
                .read(&format!("{name}/metrics.csv"))
                .ends_with("0,1,100,\n1,1,200,\n2,1,300,\n")
        );
    }
}

#[test]
fn a_continued_study_names_a_modified_file_that_is_not_tracked() {
    let script = "print('loss:', open('model.json').read())";
    let sandbox = project(COMMAND, &["search.space.x = [1, 2, 3, 4]", "budget.trials = 1"], script);
    let extend = || sandbox.wallaby(&["extend", "run", "--trials", "+1"]).finish().expect(0);
    sandbox.write("model.json", "1");
    run(&sandbox, "run", &[]).expect(0);
    assert!(!extend().err.contains("modified since"));
    sandbox.write("model.json", "2");
    extend().expect_stderr("modified since run last ran, and not tracked: model.json;");
    // What was written up to the last trial may be the study's own output.
    assert!(!extend().err.contains("modified since"));
}

#[test]
fn a_class_predicts_with_the_code_that_it_was_trained_with() {
    if raw_data::python().is_none() {
        return;
    }
    let script = "import net\nclass Model:\n    def build(self, config, data): pass\n    def train(self, rows): pass\n    \
                  def scores(self, rows): return rows.x[:, 0] * net.SCALE\n    \
                  def save(self, path): open(path, 'w').write('x')\n    def load(self, path): pass";
    let keys =
        ["data.path = 'rows.csv'", "data.target = 'y'", "budget.trials = 1", "budget.epochs = 1"];
    let sandbox = project("model.class = 'train.py:Model'", &keys, script);
    sandbox.write(
        "rows.csv",
        (0..99).fold("x,y\n".to_owned(), |all, n| format!("{all}{}.5,{n}.25\n", n * 7 % 13)),
    );
    sandbox.write("net.py", "SCALE = 100");
    run(&sandbox, "run", &[]).expect(0);
    let predict = || sandbox.wallaby(&["predict", "run", "--data", "rows.csv"]).finish();
    let before = predict().expect(0).out;
    sandbox.write("net.py", "SCALE = 1");
    assert_eq!(predict().expect(0).out, before);
    std::fs::remove_dir_all(sandbox.path("run/code")).unwrap();
    assert_eq!(predict().expect_stderr("started: net.py").out, "");
}
