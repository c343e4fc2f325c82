//! Which files are tracked as sources, and which are packed.

use super::archive::{Selection, unpack};
use super::*;
use std::os::unix::fs::PermissionsExt;
use tempfile::TempDir;

fn project(files: &[(&str, &str)]) -> TempDir {
    let folder = TempDir::with_prefix("project").unwrap();
    for (name, text) in files.iter() {
        workspace::write(&folder.path().join(name), text.as_bytes()).unwrap();
    }
    folder
}

#[test]
fn dependencies_are_tracked_and_outputs_and_other_scripts_are_not() {
    let script = "import os, util as u\nfrom pkg import (\n    net,\n)\n@hydra.main(config_path='conf')\ndef main():\n    \
                  from lazy import *\n    import_module(f'zoo.{name}')\n    model.eval()\n    open('out.yaml', 'w')\n";
    let tracked = [
        ("conf/model/a.yaml", "_target_: heads.Linear"),
        ("heads.py", ""),
        ("lazy.py", ""),
        ("pkg/__init__.py", ""),
        ("pkg/layers.py", ""),
        ("pkg/net.py", "from .layers import X"),
        ("run.sh", "python \"$(dirname $0)/train.py\" test.csv"),
        ("train.py", script),
        ("util.py", ""),
        ("zoo/big.py", ""),
    ];
    let others = [
        "eval.py",
        "test.py",
        "test.csv",
        "pkg/unused.py",
        "out.yaml",
        "made.yaml",
        "results.json",
    ]
    .map(|name| (name, ""));
    let folder = project(&[&tracked[..], &others].concat());
    let sources =
        Sources::find(folder.path(), &["sh run.sh results.json > made.yaml"], &Rules::default());
    assert_eq!(sources.paths().collect::<Vec<_>>(), tracked.map(|(name, _)| name));
    let project = Project::in_place(folder.path().into(), sources, "copy".into());
    fs::write(folder.path().join("util.py"), "").unwrap();
    assert_eq!(project.check(), Ok(()));
    fs::write(folder.path().join("pkg/layers.py"), "X = 2").unwrap();
    assert!(project.check().unwrap_err().to_string().contains("started: pkg/layers.py\n"));
}

#[test]
fn makefiles_and_computed_working_directories_are_followed() {
    let files = [
        ("Makefile", "train:\n\tsh scripts/run.sh"),
        ("scripts/run.sh", "cd \"$(dirname \"$0\")/../tools\"; python train.py a.yaml"),
        ("tools/a.yaml", "_target_: nets.mlp"),
        ("tools/nets.py", ""),
        ("tools/train.py", ""),
    ];
    let sources = Sources::find(project(&files).path(), &["make train"], &Rules::default());
    assert_eq!(sources.paths().collect::<Vec<_>>(), files.map(|(name, _)| name));
}

fn tracked(folder: &Path, command: &str, rules: &Rules) -> Vec<String> {
    Sources::find(folder, &[command], rules).paths().map(str::to_owned).collect()
}

#[test]
fn imports_are_not_followed_into_installed_packages() {
    let folder = project(&[
        ("env/site-packages/linked/__init__.py", "import other"),
        ("env/site-packages/single.py", ""),
        ("elsewhere/shared.py", ""),
        ("work/lib/copied/__init__.py", "import other"),
        ("work/lib/copied/core.py", ""),
        (
            "work/lib/copied-1.0.dist-info/RECORD",
            "copied/__init__.py,h,12\r\ncopied/core.py,h,0\r\n",
        ),
        ("work/lib/mine.py", ""),
        ("work/other.py", ""),
        (
            "work/train.py",
            "import copied, linked, mine, shared, single\nimport_module(f'copied.{a}')",
        ),
    ]);
    let work = folder.path().join("work");
    for target in ["env/site-packages/linked", "env/site-packages/single.py", "elsewhere/shared.py"]
    {
        let target = folder.path().join(target);
        symlink(&target, work.join("lib").join(target.file_name().unwrap())).unwrap();
    }
    let command = "PYTHONPATH=lib python train.py";
    let mut rules = Rules::default();
    assert_eq!(tracked(&work, command, &rules), ["lib/mine.py", "lib/shared.py", "train.py"]);
    rules.include.push("lib/copied/core.py".into());
    assert_eq!(tracked(&work, command, &rules)[0], "lib/copied/core.py");
}

#[test]
fn own_code_that_looks_installed_is_tracked() {
    let folder = project(&[
        ("my-packages/plain.py", ""),
        ("own.py", ""),
        ("own-1.dist-info/RECORD", "own.py,h,0\n"),
        ("own-1.dist-info/direct_url.json", r#"{"dir_info": {}, "url": "file:///own"}"#),
        ("patched.py", "K = 1"),
        ("patched-1.dist-info/RECORD", "patched.py,h,0\n"),
        ("train.py", "import own, patched, plain"),
    ]);
    assert_eq!(
        tracked(folder.path(), "PYTHONPATH=my-packages python train.py", &Rules::default()),
        ["my-packages/plain.py", "own.py", "patched.py", "train.py"]
    );
}

#[test]
fn a_project_inside_site_packages_is_tracked() {
    let folder =
        project(&[("site-packages/a/train.py", "import util"), ("site-packages/a/util.py", "")]);
    let work = folder.path().join("site-packages/a");
    assert_eq!(tracked(&work, "python train.py", &Rules::default()), ["train.py", "util.py"]);
}

#[test]
fn a_file_is_found_however_its_path_is_written_and_however_full_its_folder_is() {
    let names = [".a.yaml", "B.v2.yaml", "c.yaml", "d/e.yaml", "f.yaml", "g.yaml", "über.yaml"];
    let folder = project(&names.map(|name| (name, "")));
    let absolute = folder.path().join("g.yaml");
    let command = format!(
        "run .a.yaml B.v2.yaml ./c.yaml d//e.yaml none/../f.yaml {} über.yaml",
        absolute.display()
    );
    assert_eq!(tracked(folder.path(), &command, &Rules::default()), names);
    for index in 0..12_000 {
        fs::File::create(folder.path().join(format!("{index}.png"))).unwrap();
    }
    assert_eq!(tracked(folder.path(), &command, &Rules::default()), names);
}

#[test]
fn files_are_tracked_in_any_number_of_folders_despite_cycles_of_links() {
    let folder = project(&[]);
    let mut script = String::from("import sys\nsys.path += ['a', 'b']\n");
    let mut expected = Vec::new();
    for index in 0..300 {
        let (module, settings) = (format!("m{index}/__init__.py"), format!("m{index}/own.yaml"));
        workspace::write(&folder.path().join(&module), b"NAME = 'own.yaml'").unwrap();
        workspace::write(&folder.path().join(&settings), b"k: 1").unwrap();
        script += &format!("import m{index}\n");
        expected.extend([module, settings]);
    }
    for name in ["a", "b"] {
        std::os::unix::fs::symlink(".", folder.path().join("m0").join(name)).unwrap();
    }
    fs::write(folder.path().join("train.py"), script).unwrap();
    let found = tracked(folder.path(), "python train.py", &Rules::default());
    expected.retain(|name| !found.contains(name));
    assert_eq!(expected, [""; 0]);
}

#[test]
fn a_named_file_is_tracked_or_else_reported() {
    let inputs = [
        ("wide.yaml", "open('wide.yaml')"),
        ("a.yaml", "load('a.yaml')['width']"),
        ("a.yaml", "save_run_config(config='a.yaml')"),
        ("writer.py", "import_module('writer')"),
    ];
    let outputs_and_uncertain = [
        ("a.yaml", "open('a.yaml', mode='wb')"),
        ("a.yaml", "add_argument('--dump-config', default='a.yaml')"),
        ("a.yaml", "add_argument('-o', type=FileType('w'), default='a.yaml')"),
        ("a.yaml", "print('wrote a.yaml')"),
        ("a.yaml", "yaml.dump(yaml.safe_load(open('a.yaml')))"),
        ("a.yaml", "open(f'{HERE}/a.yaml')"),
        ("a.yaml", "open(dirname(__file__) + '/a.yaml')"),
        ("a.yaml", "open('%s/a.yaml' % HERE)"),
        ("my é.yaml", "open('my é.yaml')"),
    ];
    let check = |name: &str, line: &str, expected: [&[&str]; 2]| {
        let (folder, texts) = (project(&[("z.py", line), (name, "")]), ["python z.py"]);
        let sources = Sources::find(folder.path(), &texts, &Rules::default());
        assert_eq!(Vec::from_iter(sources.paths()), expected[0], "{line}");
        let reported =
            sources.untracked_modified_after(0, folder.path(), &texts, &Rules::default());
        assert_eq!(reported, expected[1], "{line}");
    };
    for (name, line) in inputs {
        check(name, line, [&[name, "z.py"], &[]]);
    }
    for (name, line) in outputs_and_uncertain {
        check(name, line, [&["z.py"], &[name]]);
    }
}

#[test]
fn named_files_of_any_type_are_reported_once_modified() {
    let script = "import lib.m\nOLD = HERE / 'tries'\nopen(OLD / 'first' / 'a.yaml')\nopen('b.yaml')\n\
                  open('/proc/self/status'), open('skipped.txt')";
    let named = ["lib/defaults.json", "rows.csv", "tries/first/a.yaml"];
    let others = ["b.yaml", "skipped.txt", "unnamed.json"];
    let mut files = vec![("train.py", script), ("lib/m.py", "open(HERE / 'defaults.json')")];
    files.extend(named.iter().chain(&others).map(|name| (*name, "")));
    let folder = project(&files);
    std::os::unix::fs::symlink(".", folder.path().join("tries/tries")).unwrap();
    let rules = Rules { exclude: vec!["skipped.txt".into()], ..Rules::default() };
    let texts = ["python train.py --data=$HERE/rows.csv"];
    let sources = Sources::find(folder.path(), &texts, &rules);
    assert_eq!(sources.untracked_modified_after(0, folder.path(), &texts, &rules), named);
    assert_eq!(sources.untracked_modified_after(u64::MAX, folder.path(), &texts, &rules), [""; 0]);
}

#[test]
fn an_archive_follows_the_rules_and_keeps_execute_bits() {
    let names = [
        ".env",
        ".conf/a",
        ".conf/b",
        "cluster.secret",
        "data/a.csv",
        "env/pyvenv.cfg",
        "huge/x",
        "huge/y",
        "old/a.pt",
        "run",
    ];
    let folder = project(&names.map(|name| (name, name)));
    let at = |name| folder.path().join(name);
    fs::set_permissions(at("run"), fs::Permissions::from_mode(0o755)).unwrap();
    fs::File::create(at("huge/x")).unwrap().set_len(1_500_000_000).unwrap();
    let mut rules = Rules { include: vec![".conf/a".into()], exclude: vec!["*.pt".into()] };
    let selection = Selection::of(folder.path(), &rules, &[]).unwrap();
    assert_eq!(Vec::from_iter(selection.files.keys()), [".conf/a", "data/a.csv", "run"]);
    assert_eq!(
        Vec::from_iter(selection.skipped.keys()),
        [".conf/b", ".env", "cluster.secret", "env/", "huge/", "old/a.pt"]
    );
    unpack(&selection.pack(folder.path()).unwrap(), &at(".copy")).unwrap();
    assert_eq!(fs::read_to_string(at(".copy/data/a.csv")).unwrap(), "data/a.csv");
    assert_eq!(at(".copy/run").metadata().unwrap().mode() & 0o777, 0o700);
    rules.include.push("huge".into());
    let error = Selection::of(folder.path(), &rules, &[]).unwrap().pack(folder.path()).unwrap_err();
    assert!(
        error.contains("1501 MB, and the limit is 1000 MB; its largest file is huge/x"),
        "{error}"
    );
}

#[test]
fn links_in_an_archive_are_rejected() {
    let mut archive = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_gnu();
    header.set_entry_type(tar::EntryType::Symlink);
    header.set_size(0);
    archive.append_link(&mut header, "up", "..").unwrap();
    let error = unpack(&archive.into_inner().unwrap(), project(&[]).path()).unwrap_err();
    assert!(error.to_string().contains("not a file inside the project"));
}
