//! The files or objects that match a pattern, optionally only under an operator's roots.

use super::pattern::{SHARDS_MAX, alternatives, has_wildcard, split, too_many};
use super::{Location, Shard, is_s3};
use crate::readers::images::codec::has_image_extension;
use crate::source::download::S3;
use glob::{MatchOptions, Pattern};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::path::{Component, Path, PathBuf};

/// Bounds the walk where links form a cycle.
const DEPTH_MAX: usize = 32;

/// What a pattern matches.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Listing {
    /// By name.
    pub shards: BTreeMap<String, Shard>,
    /// The indices of the pattern's brace alternatives that match something.
    pub matched: BTreeSet<u32>,
}

impl Listing {
    fn add(&mut self, alternative: u32, shard: Shard) -> Result<(), String> {
        self.matched.insert(alternative);
        self.shards.insert(shard.name.clone(), shard);
        if self.shards.len() > SHARDS_MAX { Err(too_many()) } else { Ok(()) }
    }
}

/// Whether a pattern can match something under one of `roots`: absolute folders, or S3 prefixes.
pub fn is_allowed(pattern: &str, roots: &[String]) -> bool {
    let path = Path::new(pattern);
    if is_s3(pattern) {
        let stays_inside = !path.components().any(|part| part == Component::ParentDir);
        return stays_inside && roots.iter().any(|root| path.starts_with(root));
    }
    let folder = if path.exists() { path } else { Path::new(split(pattern).0) };
    let Some(folder) = folder.canonicalize().ok().filter(|_| path.is_absolute()) else {
        return false;
    };
    let mut roots = roots.iter().filter_map(|root| Path::new(root).canonicalize().ok());
    roots.any(|root| folder.starts_with(&root) || root.starts_with(&folder))
}

/// Lists a pattern or a folder. With `roots`, only what is under them matches, and a link that leads out
/// of them is an error.
///
/// # Errors
/// Why it cannot be listed. No match is not an error.
pub fn list(pattern: &str, roots: Option<&[String]>) -> Result<Listing, String> {
    if let Some(path) = pattern.strip_prefix(S3) {
        return list_objects(path, None);
    }
    let roots = roots.map(|all| all.iter().filter_map(|root| Path::new(root).canonicalize().ok()));
    let mut walk =
        Walk { roots: roots.map(Iterator::collect), alternative: 0, listing: Listing::default() };
    let whole = Path::new(pattern);
    if whole.is_dir() {
        walk.visit(whole, "", &["**", "*"])?;
    } else if let Some(name) = whole.file_name()
        && whole.exists()
    {
        walk.visit(whole, &name.to_string_lossy(), &[])?;
    } else {
        let (folder, rest) = split(pattern);
        for alternative in alternatives(rest)? {
            let mut parts: Vec<&str> =
                alternative.split('/').filter(|part| !part.is_empty()).collect();
            parts.extend((parts.last() == Some(&"**")).then_some("*"));
            walk.visit(Path::new(folder), "", &parts)?;
            walk.alternative += 1;
        }
    }
    Ok(walk.listing)
}

/// Hidden files, and what Spark, Hadoop and Dask leave beside their output. This is Spark's own rule,
/// in which `_day=1` is a partition. Cameras write `_DSC0001.JPG`.
fn is_bookkeeping(name: &str) -> bool {
    let is_marked = name.starts_with('_') && !name.contains('=') && !has_image_extension(name);
    name.starts_with('.') || is_marked || name.ends_with("._COPYING_")
}

fn compiled(pattern: &str) -> Result<Pattern, String> {
    Pattern::new(pattern).map_err(|error| format!("invalid pattern ({})", error.msg))
}

struct Walk {
    roots: Option<Vec<PathBuf>>,
    alternative: u32,
    listing: Listing,
}

impl Walk {
    /// Follows `parts` of the pattern from `path`, which is `name` below the fixed prefix.
    fn visit(&mut self, path: &Path, name: &str, parts: &[&str]) -> Result<(), String> {
        let failed = |reason: &dyn std::fmt::Display| format!("{}: {reason}", path.display());
        let real = path.canonicalize();
        let parent = path.parent().and_then(|parent| parent.canonicalize().ok());
        if let Some(roots) = &self.roots {
            let is_inside = |path: &PathBuf| roots.iter().any(|root| path.starts_with(root));
            let leads_in =
                |path: &PathBuf| is_inside(path) || roots.iter().any(|root| root.starts_with(path));
            match (real.as_ref().map(leads_in), parent.as_ref().is_some_and(is_inside)) {
                (Ok(false), true) => return Err(failed(&"leads out of node.data_roots")),
                (Ok(false) | Err(_), false) => return Ok(()),
                _ => {}
            }
        }
        let real = match real {
            Ok(real) => real,
            Err(_) if path.is_symlink() => return Err(failed(&"the link's target is missing")),
            Err(error)
                if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) =>
            {
                return Ok(());
            }
            Err(error) => return Err(failed(&error)),
        };
        let below = |child: &str| {
            if name.is_empty() { child.to_owned() } else { format!("{name}/{child}") }
        };
        let Some((part, rest)) = parts.split_first() else {
            let metadata = real.metadata().map_err(|error| failed(&error))?;
            if !metadata.is_file() {
                return Err(failed(&"is not a file; `**/*` matches the files in subfolders"));
            }
            let name = name.to_owned();
            let bytes = metadata.len();
            return self
                .listing
                .add(self.alternative, Shard { name, bytes, location: Location::File(real) });
        };
        if *part == ".." || name.matches('/').count() > DEPTH_MAX {
            return Err(failed(&"expected neither `..` after a wildcard nor a cycle of links"));
        }
        if !has_wildcard(part) {
            return self.visit(&path.join(part), &below(part), rest);
        }
        if !real.is_dir() {
            return Ok(());
        }
        let is_deep = *part == "**";
        let glob = if is_deep { rest.first().copied().unwrap_or("*") } else { part };
        let glob = compiled(glob)?;
        let rest = if is_deep { rest.get(1..).unwrap_or_default() } else { rest };
        for entry in real.read_dir().map_err(|error| failed(&error))? {
            let child = entry.map_err(|error| failed(&error))?.file_name();
            let child = child.to_str().ok_or_else(|| failed(&format!("{child:?} is not UTF-8")))?;
            let inner = path.join(child);
            let is_folder = real.join(child).is_dir();
            if is_bookkeeping(child) {
                continue;
            }
            if is_deep && is_folder {
                self.visit(&inner, &below(child), parts)?;
            }
            if glob.matches(child) && !(is_deep && is_folder && rest.is_empty()) {
                self.visit(&inner, &below(child), rest)?;
            }
        }
        Ok(())
    }
}

/// The object that [`list`] would return under `name` for an S3 pattern, without listing the others.
///
/// # Errors
/// Why it cannot be listed. No match is not an error.
pub fn find_object(pattern: &str, name: &str) -> Result<Option<Shard>, String> {
    let Some(path) = pattern.strip_prefix(S3) else { return Ok(None) };
    let (_, key) = path.split_once('/').unwrap_or((path, ""));
    let (folder, _) = split(key);
    // A pattern without wildcards may be a folder that is written without its last slash.
    for prefix in [format!("{folder}{name}"), format!("{key}/{name}")] {
        if let Some(shard) = list_objects(path, Some(&prefix))?.shards.remove(name) {
            return Ok(Some(shard));
        }
    }
    Ok(None)
}

/// With `prefix`, only the matches whose keys start with it.
fn list_objects(path: &str, prefix: Option<&str>) -> Result<Listing, String> {
    let (bucket, key) = path.split_once('/').unwrap_or((path, ""));
    let fixed = key.find(['*', '?', '[', '{']).unwrap_or(key.len());
    let (folder, rest) = split(key);
    let mut exact = BTreeMap::new();
    let mut globs = Vec::new();
    for (at, alternative) in (0..).zip(alternatives(rest)?) {
        match has_wildcard(&alternative) {
            true => globs.push((at, compiled(&alternative)?)),
            false => drop(exact.insert(alternative, at)),
        }
    }
    let options = MatchOptions { require_literal_separator: true, ..MatchOptions::default() };
    let as_folder = if rest.is_empty() { key.to_owned() } else { format!("{key}/") };
    let mut listing = Listing::default();
    let listed = wallaby_http::s3::list(bucket, prefix.unwrap_or(&key[..fixed]), |object| {
        let name = object.key.strip_prefix(folder).unwrap_or_default();
        let inside = object.key.strip_prefix(&as_folder).filter(|_| fixed == key.len());
        let is_data = !name.split('/').any(|part| part.is_empty() || is_bookkeeping(part));
        let globbed = globs.iter().filter(|(_, glob)| is_data && glob.matches_with(name, options));
        let matched = globbed.map(|(at, _)| *at).chain(inside.filter(|_| is_data).map(|_| 0));
        for at in matched.chain(exact.get(name).copied().filter(|_| !name.is_empty())) {
            let address = format!("{S3}{bucket}/{}", object.key);
            let location = Location::Object { address, version: object.e_tag.clone() };
            let name = inside.unwrap_or(name).to_owned();
            listing
                .add(at, Shard { name, bytes: object.size, location })
                .map_err(io::Error::other)?;
        }
        Ok(())
    });
    listed.map(|()| listing).map_err(|error| error.to_string())
}
