//! Something that can be asked over HTTP: its address, the command that answers, and who may ask.

use super::field::Field;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use wallaby_core::cluster::user::Rights;

/// What comes back.
#[derive(Clone, Copy)]
pub(super) enum Answer {
    /// What the command prints: JSON as this describes it.
    Json(fn(&mut SchemaGenerator) -> Schema),
    /// The same for a list that it prints an object a line.
    Lines(fn(&mut SchemaGenerator) -> Schema),
    /// What it prints, as a text.
    Text,
    /// The same, as a file to keep.
    File,
    /// What the command writes at `{out}`: a file, or a folder as a tar archive.
    Written,
    /// What it has said.
    Said,
    /// What it says once it has begun; it goes on by itself.
    Begun,
}

impl Answer {
    /// The command prints a `T` as JSON.
    pub(super) const fn of<T: JsonSchema>() -> Self {
        Self::Json(SchemaGenerator::subschema_for::<T>)
    }
}

/// See the module. What stands in braces is put in.
pub(super) struct Call {
    pub(super) name: &'static str,
    /// Whether it changes nothing.
    pub(super) is_question: bool,
    pub(super) path: &'static str,
    pub(super) about: &'static str,
    pub(super) command: &'static str,
    /// The command for a study of a cluster, if it is another one.
    pub(super) in_cluster: &'static str,
    pub(super) fields: &'static [Field],
    pub(super) answer: Answer,
}

impl Call {
    /// Whether it makes no sense without a cluster.
    pub(super) fn is_of_cluster(&self) -> bool {
        let commands = [
            "priority", "status", "nodes", "members", "events", "drain", "user", "fetch", "backup",
        ];
        self.command.split(' ').next().is_some_and(|command| commands.contains(&command))
    }

    /// Whether it makes no sense at a node.
    pub(super) fn is_of_runs(&self) -> bool {
        let commands = ["verify", "devices"];
        self.command.split(' ').next().is_some_and(|command| commands.contains(&command))
    }

    /// What somebody must be allowed to.
    pub(super) fn rights(&self) -> Rights {
        let is_about_cluster =
            ["drain", "members", "user"].iter().any(|command| self.command.starts_with(command));
        match self.is_question {
            // A backup has everything in it, also who the users are.
            true if ["user", "backup"].iter().any(|it| self.command.starts_with(it)) => {
                Rights::Admin
            }
            true => Rights::Viewer,
            false if is_about_cluster => Rights::Admin,
            false => Rights::User,
        }
    }
}

/// A question about studies or a cluster.
pub(super) const fn question(
    name: &'static str,
    path: &'static str,
    about: &'static str,
    command: &'static str,
    answer: Answer,
) -> Call {
    Call { name, is_question: true, path, about, command, in_cluster: "", fields: &[], answer }
}

/// Something that changes a study or a cluster.
pub(super) const fn order(
    name: &'static str,
    path: &'static str,
    about: &'static str,
    command: &'static str,
    answer: Answer,
) -> Call {
    Call { is_question: false, ..question(name, path, about, command, answer) }
}
