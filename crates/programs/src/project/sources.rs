//! Finds the files that a program depends on, without running it: those that its command names,
//! and whatever these import or name in turn. Other files may change while a study runs.

use super::Rules;
use super::comments::{code_digest, identity};
use super::import_root::{self, ImportRoot, is_in_site_packages};
use super::named_files;
use super::rules::{extension, is_config, is_source, non_project_reason};
use crate::{is_inside, workspace};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::PermissionsExt;
use std::path::{Component, Path, PathBuf};
use std::rc::Rc;
use std::{env, fs, io};
use wallaby_core::ids::Digest;

/// Hashes of the code, without comments, by path: relative inside the project, absolute outside.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sources(BTreeMap<String, String>);

fn hash(path: &Path) -> Option<String> {
    let bytes = fs::read(path).ok()?;
    let digest = match identity(path, &String::from_utf8_lossy(&bytes)) {
        Some(statement) => Digest::of(statement.as_bytes()),
        None => code_digest(path, &bytes),
    };
    Some(digest.to_string())
}

/// Whether a file still has the content that `expected` stands for. A stored digest may also be
/// that of the whole file, with its comments.
fn matches(path: &Path, expected: &str) -> bool {
    hash(path).is_some_and(|found| found == expected)
        || fs::read(path).is_ok_and(|bytes| Digest::of(&bytes).to_string() == expected)
}

impl Sources {
    /// Starts from `texts`: the command or entry point, and hyperparameter values.
    pub fn find(folder: &Path, texts: &[&str], rules: &Rules) -> Self {
        let folder = normalised(folder);
        let search = DependencySearch::run(&folder, texts, rules);
        let entry = |path: &PathBuf| {
            let name = path.strip_prefix(&folder).unwrap_or(path).to_str()?.to_owned();
            // `wallaby.run` writes these files again on each call. Only its identity statement counts.
            let is_generated = is_beside_study_file(path)
                && !fs::read_to_string(path).is_ok_and(|text| identity(path, &text).is_some());
            (!is_generated && !rules.excludes(&name)).then(|| Some((name, hash(path)?)))?
        };
        Self(search.files.iter().filter_map(entry).collect())
    }

    /// The files that the program names, that are not among these, and that were modified after a time.
    /// The other arguments are those of [`Self::find`].
    pub fn untracked_modified_after(
        &self,
        unix_millis: u64,
        folder: &Path,
        texts: &[&str],
        rules: &Rules,
    ) -> Vec<String> {
        let folder = normalised(folder);
        let search = DependencySearch::run(&folder, texts, rules);
        let mut files =
            named_files::find(search.roots.keys(), search.names.iter().map(String::as_str));
        files.extend(search.files.iter().filter(|path| !is_beside_study_file(path)).cloned());
        files
            .iter()
            .filter(|path| named_files::is_modified_after(path, unix_millis))
            .filter_map(|path| path.strip_prefix(&folder).unwrap_or(path).to_str())
            .filter(|name| !self.0.contains_key(*name) && !rules.excludes(name))
            .map(str::to_owned)
            .collect()
    }

    /// Whether there are none. A stored study may have recorded none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The tracked paths.
    pub fn paths(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// A digest of all paths and their hashes.
    pub fn digest(&self) -> Digest {
        Digest::of(serde_json::json!(self.0).to_string().as_bytes())
    }

    /// Those that differ or are missing in `folder`.
    pub fn changed(&self, folder: &Path) -> Vec<&str> {
        self.paths().filter(|path| !matches(&folder.join(path), &self.0[*path])).collect()
    }

    /// Copies them to `target`; those from outside the project go under `_outside`.
    pub fn save(&self, folder: &Path, target: &Path) -> io::Result<()> {
        self.paths().try_for_each(|path| {
            let name = if is_inside(path) { path.to_owned() } else { format!("_outside{path}") };
            workspace::write(&target.join(name), &fs::read(folder.join(path))?)
        })
    }
}

pub(super) fn normalised(path: &Path) -> PathBuf {
    let mut plain = PathBuf::new();
    for part in path.components() {
        match part {
            Component::ParentDir => drop(plain.pop()),
            part => plain.push(part),
        }
    }
    plain
}

/// Whether a file is in a folder that `wallaby.run` has generated.
fn is_beside_study_file(path: &Path) -> bool {
    path.parent().is_some_and(|parent| extension(parent) == "study")
}

/// Task runners, and the files that they read.
const RECIPES: [(&str, &str); 3] =
    [("make", "Makefile"), ("make", "makefile"), ("just", "justfile")];

/// A search for a program's dependencies. Every mention is looked up under every root. Imports
/// are not followed into installed packages.
#[derive(Default)]
struct DependencySearch {
    roots: BTreeMap<PathBuf, Rc<ImportRoot>>,
    /// The canonical paths of `roots`.
    real_roots: BTreeSet<PathBuf>,
    /// Those found since the last round of lookups.
    mentions: BTreeSet<Mention>,
    /// Every string that may be a path, including those of outputs.
    names: BTreeSet<String>,
    files: BTreeSet<PathBuf>,
    /// Set if the project itself is there.
    tracks_site_packages: bool,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Mention {
    Module(String),
    Path(String),
    /// A word of a command line, which may also be an executable.
    Argument(String),
    /// An entry of `sys.path`.
    Root(String),
}

impl Mention {
    fn is_absolute(&self) -> bool {
        matches!(self, Self::Path(name) | Self::Argument(name) | Self::Root(name) if name.starts_with('/'))
    }

    fn key(&self) -> Option<String> {
        match self {
            Self::Module(name) => import_root::key(name.trim_start_matches('.')),
            Self::Path(name) | Self::Argument(name) | Self::Root(name) => import_root::key(name),
        }
    }
}

fn tokens(text: &str) -> impl Iterator<Item = &str> {
    let parts =
        text.split(|character: char| !character.is_alphanumeric() && !"_-./".contains(character));
    parts.filter(|fragment| (1..256).contains(&fragment.len()) && fragment.parse::<f64>().is_err())
}

/// The whole string, if it may be one file's name with spaces or punctuation.
fn file_name(string: &str) -> Option<&str> {
    let suffix = extension(Path::new(string));
    let has_suffix = !suffix.is_empty() && suffix.bytes().all(|byte| byte.is_ascii_alphanumeric());
    (has_suffix && string.len() < 256).then_some(string)
}

/// The paths that a string may name. What follows a path's first slash counts too, since the part
/// before may be computed, as in `$HERE/a.json`, `%s/a.json` and `{HERE}/a.json`.
fn names_in(string: &str) -> impl Iterator<Item = &str> {
    let is_computed = string.starts_with('/') || string.contains(['$', '%', '{']);
    let names = tokens(string).chain(file_name(string));
    names.flat_map(move |name| {
        let rest = name.split_once('/').filter(|_| is_computed).map(|(_, rest)| rest);
        rest.into_iter().chain([name])
    })
}

/// Whether a line of Python may name an output. Tracking one would pause the study.
fn may_write(line: &str) -> bool {
    ["write", "writing", "wrote", "dump", "save("].iter().any(|sign| line.contains(sign))
        || strings(line).any(|mode| mode.trim_end_matches(['b', 't', '+']) == "w")
}

fn strings(line: &str) -> impl Iterator<Item = &str> {
    ['"', '\''].into_iter().flat_map(|quote| line.split(quote).skip(1).step_by(2))
}

impl DependencySearch {
    fn run(folder: &Path, texts: &[&str], rules: &Rules) -> Self {
        let mut search =
            Self { tracks_site_packages: is_in_site_packages(folder), ..Self::default() };
        let python_path = env::var_os("PYTHONPATH").unwrap_or_default();
        search.roots.insert(folder.to_owned(), Rc::new(ImportRoot::read(folder)));
        for fragment in env::split_paths(&python_path).chain(["src".into()]) {
            search.add_root(&folder.join(fragment));
        }
        for text in texts.iter() {
            search.scan_shell(text);
        }
        if !rules.include.is_empty() {
            let all = super::archive::Selection::of(folder, rules, &[])
                .map(|selection| selection.files)
                .unwrap_or_default();
            for name in all.keys().filter(|fragment| rules.includes(fragment)) {
                search.add_file(&folder.join(name));
            }
        }
        search.run_to_fixpoint();
        search
    }

    fn run_to_fixpoint(&mut self) {
        let mut seen = BTreeSet::new();
        let mut relative = Vec::new();
        // How many of `relative` have been looked up under each root.
        let mut progress: BTreeMap<PathBuf, usize> = BTreeMap::new();
        while !self.mentions.is_empty() || progress.len() < self.roots.len() {
            for mention in std::mem::take(&mut self.mentions) {
                if !seen.insert(mention.clone()) {
                    continue;
                }
                match mention.is_absolute() {
                    true => self.resolve(Path::new("/"), &mention),
                    false => relative.push((mention.key(), mention)),
                }
            }
            for (folder, root) in self.roots.clone() {
                let done = progress.insert(folder.clone(), relative.len()).unwrap_or(0);
                for (key, mention) in &relative[done..] {
                    if root.may_contain(key.as_deref()) {
                        self.resolve(&folder, mention);
                    }
                }
            }
        }
    }

    fn resolve(&mut self, root: &Path, mention: &Mention) {
        match mention {
            Mention::Module(name) => self.add_module(root, name),
            Mention::Root(name) => self.add_root(&root.join(name)),
            Mention::Path(name) | Mention::Argument(name) => {
                let path = normalised(&root.join(name));
                let Ok(metadata) = path.metadata() else { return };
                let is_argument = matches!(mention, Mention::Argument(_));
                let is_settings = ["conf", "cfg", "param", "setting"]
                    .iter()
                    .any(|keyword| name.to_lowercase().contains(keyword));
                let is_executable =
                    metadata.permissions().mode() & 0o100 != 0 && extension(&path).is_empty();
                if metadata.is_dir() {
                    if ["conf", "config", "configs", "cfg"]
                        .iter()
                        .any(|folder_name| path.ends_with(folder_name))
                    {
                        for file in files_below(&path, is_config) {
                            self.add_file(&file);
                        }
                    }
                } else if is_source(&path)
                    || RECIPES.iter().any(|(_, file)| path.ends_with(file))
                    || is_config(&path)
                    || extension(&path) == "json" && is_settings
                    || is_argument && is_executable && !name.starts_with('/') && !path.is_symlink()
                {
                    self.add_file(&path);
                }
            }
        }
    }

    fn add_root(&mut self, folder: &Path) {
        let folder = normalised(folder);
        let is_new = !self.roots.contains_key(&folder);
        if !is_new || !folder.is_dir() || non_project_reason(&folder).is_some() {
            return;
        }
        // A cycle of links gives one folder endless names, so only its further names are bounded.
        let is_first_name = folder.canonicalize().is_ok_and(|real| self.real_roots.insert(real));
        if is_first_name || self.roots.len() < 256 {
            let root = Rc::new(ImportRoot::read(&folder));
            self.roots.insert(folder, root);
        }
    }

    fn add_module(&mut self, root: &Path, name: &str) {
        let mut path = root.to_owned();
        for part in name
            .split('.')
            .filter(|part| !part.is_empty())
            .take_while(|part| !part.contains('/') && *part != "wallaby")
        {
            path.push(part);
            self.add_imported(root, &path.with_extension("py"));
            if !path.is_dir() {
                return;
            }
            self.add_imported(root, &path.join("__init__.py"));
        }
        // `import_module(f"models.{name}")`
        if name.ends_with('.') && path != root {
            for file in files_below(&path, is_source) {
                self.add_imported(root, &file);
            }
        }
    }

    fn add_imported(&mut self, root: &Path, file: &Path) {
        if self.files.contains(file) || !file.is_file() {
            return;
        }
        let is_installed = self.roots.get(root).is_some_and(|root| root.is_installed(file))
            || !self.tracks_site_packages && is_in_site_packages(file);
        if !is_installed {
            self.add_file(file);
        }
    }

    fn add_file(&mut self, path: &Path) {
        if !path.is_file() || !self.files.insert(path.to_owned()) {
            return;
        }
        let is_text = is_source(path) || is_config(path) || ["", "json"].contains(&extension(path));
        let (Some(folder), Some(Ok(bytes))) = (path.parent(), is_text.then(|| fs::read(path)))
        else {
            return;
        };
        let text = String::from_utf8_lossy(if bytes.contains(&0) { &[] } else { &bytes });
        self.add_root(folder);
        match extension(path) == "py"
            || text.starts_with("#!") && text.lines().take(1).any(|line| line.contains("python"))
        {
            true => self.scan_python(&text, folder),
            false => self.scan_shell(&text),
        }
    }

    /// Commands, shell scripts, configuration, and languages other than Python.
    fn scan_shell(&mut self, text: &str) {
        self.names.extend(
            text.lines().flat_map(strings).chain([text]).flat_map(file_name).map(str::to_owned),
        );
        self.mentions.extend(
            strings(text)
                .chain(text.split(':').next())
                .filter(|fragment| fragment.contains(' '))
                .map(|fragment| Mention::Path(fragment.to_owned())),
        );
        for statement in text.split(['\n', ';', '&']) {
            // `cd "$(dirname "$0")/../tools"`
            let target = statement
                .split_once("cd ")
                .and_then(|(_, fragment)| fragment.rsplit_once(['$', ')'])?.1.split_once('/'));
            self.mentions.extend(
                target
                    .and_then(|(_, fragment)| tokens(fragment).next())
                    .map(|fragment| Mention::Root(fragment.to_owned())),
            );
            let recipes = RECIPES
                .iter()
                .filter(|(runner, _)| tokens(statement).any(|token| token == *runner));
            self.mentions.extend(recipes.map(|(_, file)| Mention::Path((*file).to_owned())));
        }
        let mut previous = "";
        for word in text
            .lines()
            .filter(|line| !line.trim_start().starts_with('#'))
            .flat_map(str::split_whitespace)
        {
            let is_output = |fragment: &str| {
                fragment.contains('>')
                    || fragment.starts_with("--out")
                    || fragment.starts_with("--save")
            };
            let is_written =
                is_output(word) || is_output(previous) && !previous.contains(['=', '.', '&']);
            self.names.extend(names_in(word).map(str::to_owned));
            for token in tokens(word).filter(|_| !is_written) {
                // `$HERE/train.py`
                let relative = token
                    .split_once('/')
                    .filter(|_| word.contains(['$', ')']))
                    .map(|(_, fragment)| fragment);
                self.mentions.extend(
                    relative
                        .into_iter()
                        .chain([token])
                        .map(|fragment| Mention::Argument(fragment.to_owned())),
                );
                if ["-m", "import", "from", "_target_:", "class_path:"]
                    .iter()
                    .any(|keyword| previous.ends_with(keyword))
                    || token.contains('.') && !has_file_extension(token)
                {
                    self.mentions.insert(Mention::Module(format!("{token}.__main__")));
                } else if previous.ends_with("cd") || word.starts_with("PYTHONPATH=") {
                    self.mentions.insert(Mention::Root(token.to_owned()));
                }
            }
            previous = word;
        }
    }

    fn scan_python(&mut self, text: &str, folder: &Path) {
        if text.contains("sys.path") {
            for parent in folder.ancestors().skip(1).take(2) {
                self.add_root(parent);
            }
        }
        let text = text.replace("\\\n", " ");
        let mut lines = text.lines().map(|line| line.split(" #").next().unwrap_or_default().trim());
        while let Some(line) = lines.next() {
            let mut line = line.to_owned();
            while line.starts_with("from ")
                && line.contains('(')
                && !line.contains(')')
                && let Some(more) = lines.next()
            {
                line += more;
            }
            for statement in line.split([';', ':']) {
                self.scan_import(statement.trim(), folder);
            }
            if line.starts_with('#') {
                continue;
            }
            self.names.extend(strings(&line).flat_map(names_in).map(str::to_owned));
            let has = |signs: &[&str]| signs.iter().any(|sign| line.contains(sign));
            let is_dynamic = has(&["import_module", "__import__"]);
            if may_write(&line) && !is_dynamic && !has(&["sys.path"]) {
                continue;
            }
            if is_dynamic && strings(&line).next().is_none() && !has(&["import "]) {
                let siblings =
                    fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
                for sibling in siblings.filter(|sibling| extension(sibling) == "py") {
                    self.add_file(&sibling);
                }
            }
            for token in strings(&line).flat_map(tokens).map(str::to_owned) {
                self.mentions.insert(match () {
                    () if has(&["sys.path"]) => Mention::Root(token),
                    () if is_dynamic => Mention::Module(token),
                    () if has(&["config_name"])
                        && folder.join(format!("{token}.yaml")).exists() =>
                    {
                        Mention::Path(token + ".yaml")
                    }
                    () => Mention::Path(token),
                });
            }
        }
    }

    fn scan_import(&mut self, statement: &str, folder: &Path) {
        let from =
            statement.strip_prefix("from ").and_then(|fragment| fragment.split_once(" import"));
        let Some((package, names)) =
            from.or(statement.strip_prefix("import ").map(|fragment| ("", fragment)))
        else {
            return;
        };
        let level = package.bytes().take_while(|byte| *byte == b'.').count();
        for name in names.split(',').map(|fragment| tokens(fragment).next().unwrap_or("__init__")) {
            let module = format!("{}.{name}", package.trim());
            match level.checked_sub(1).and_then(|up| folder.ancestors().nth(up)) {
                Some(base) => self.add_module(base, &module),
                None => drop(self.mentions.insert(Mention::Module(module))),
            }
        }
    }
}

fn files_below(folder: &Path, select: fn(&Path) -> bool) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for path in fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path()) {
        if select(&path) {
            files.push(path);
        } else if path.is_dir() && !path.is_symlink() {
            files.extend(files_below(&path, select));
        }
    }
    files
}

/// `test.csv` is not the module `test`; `models.ResNet` is the module `models`.
fn has_file_extension(token: &str) -> bool {
    let end = extension(Path::new(token));
    end.len() <= 4 && !end.starts_with(char::is_uppercase) || token.contains('/')
}
