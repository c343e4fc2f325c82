//! `wallaby --help`: the commands grouped by task, the common ones first.

use clap::Command;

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
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{heading}Commands:{heading:#}\n{list}\n\
         {heading}Options:{heading:#}\n{{options}}{{after-help}}"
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
