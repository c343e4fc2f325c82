//! `wallaby --help`: the commands grouped by task, the common ones first.

use clap::Command;

const EXAMPLE: &str =
    "  wallaby check study.toml --trial   # shows how the study is read, and runs one trial
  wallaby run study.toml             # runs the search; repeat it to resume
  wallaby best runs/study-1          # the winner, and how to use it
";

/// The end of the text is what a short terminal shows.
const START: &str = "Start with `wallaby run study.toml`; `wallaby help COMMAND` has a command's options and examples.";

const GROUPS: [(&str, &str); 7] = [
    ("Tune", "run check resume extend retry enqueue pause cancel"),
    ("Look at results", "ui list show trials best logs report label"),
    ("Use results", "predict weights export verify hashes clean"),
    ("Use a cluster", "submit status watch wait fetch priority delete login logout"),
    (
        "Operate a cluster",
        "dev cluster node nodes members events user drain backup restore recover",
    ),
    ("Reference", "models devices completions man help"),
    ("Develop", "worker simulate bench"),
];

/// clap has no headings for subcommands, so the list goes into the template.
pub(super) fn grouped(command: Command) -> Command {
    let heading = command.get_styles().get_header();
    let name = command.get_styles().get_literal();
    let mut list = String::new();
    for (title, names) in GROUPS {
        list += &format!(" {heading}{title}{heading:#}\n");
        for subcommand in names.split(' ') {
            let about = command.find_subcommand(subcommand).and_then(Command::get_about);
            let about = about.map_or("Print the help of a command".to_owned(), ToString::to_string);
            list += &format!("  {name}{subcommand:<12}{name:#} {about}\n");
        }
    }
    let template = format!(
        "{{about-with-newline}}\n{heading}Example:{heading:#}\n{EXAMPLE}\n{{usage-heading}} {{usage}}\n\n{heading}Commands:{heading:#}\n{list}\n\
         {heading}Options:{heading:#}\n{{options}}{{after-help}}\n\n{START}"
    );
    command.help_template(template)
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn every_command_is_in_one_group() {
        let command = crate::cli::Cli::command();
        let mut all: Vec<&str> =
            command.get_subcommands().map(Command::get_name).chain(["help"]).collect();
        let mut listed: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| names.split(' ')).collect();
        all.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, all);
    }
}
