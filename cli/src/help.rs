//! Lists commands under headings, the everyday ones first. clap has headings only for options.

use clap::Command;

/// Headings, each with its commands.
type Sections = [(&'static str, &'static str)];

const TOP: &Sections = &[
    (
        "Everyday",
        "grants assess migrate start datasource project group explain",
    ),
    (
        "Cluster",
        "join leave cluster node component token ticket parameter config admin",
    ),
    (
        "Users and alerts",
        "login logout user department api-key audit alert",
    ),
];

const PROJECT: &Sections = &[
    (
        "Everyday",
        "create start list show watch wait verify switchover hand-over pause resume release delete",
    ),
    ("Prepare", "validate preview from-debezium export copy template"),
    (
        "Inspect",
        "logs prechecks diff verified-tables failed-change skipped-changes conflicts history diagnose",
    ),
    ("Change", "set tune objects label labels batch"),
    (
        "Recover",
        "repair recopy rebuild ddl object skip-verification restart-capture",
    ),
];

/// Arranges the help of the whole command line.
pub(crate) fn arrange(root: Command) -> Command {
    with_sections(with_status_alias(root), TOP).mut_subcommands(|command| match command.get_name() {
        "project" => with_sections(command, PROJECT),
        _ => command,
    })
}

/// Lets `status` stand for each `show`.
fn with_status_alias(command: Command) -> Command {
    let is_free = command.find_subcommand("status").is_none();
    command.mut_subcommands(|sub| match is_free && sub.get_name() == "show" {
        true => sub.alias("status"),
        false => with_status_alias(sub),
    })
}

fn with_sections(command: Command, sections: &Sections) -> Command {
    let is_listed = |name: &str| {
        sections
            .iter()
            .any(|(_, names)| names.split(' ').any(|listed| listed == name))
    };
    let others: Vec<&str> = command
        .get_subcommands()
        .map(Command::get_name)
        .filter(|name| !is_listed(name))
        .collect();
    let others = others.join(" ");
    let style = command.get_styles().get_header();
    let mut template =
        format!("{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{style}Commands:{style:#}");
    for (heading, names) in sections
        .iter()
        .copied()
        .chain([("Other", others.as_str())])
        .filter(|(_, names)| !names.is_empty())
    {
        let members = names
            .split(' ')
            .filter_map(|name| command.find_subcommand(name).cloned());
        let members = members
            .enumerate()
            .map(|(place, member)| member.display_order(place));
        let mut list = Command::new("section")
            .disable_help_subcommand(true)
            .subcommands(members)
            .help_template("{subcommands}");
        template.push_str(&format!(
            "\n {style}{heading}{style:#}\n{}",
            list.render_help().ansi()
        ));
    }
    template.push_str(&format!("\n{style}Options:{style:#}\n{{options}}{{after-help}}"));
    command.help_template(template)
}

#[cfg(test)]
mod tests {
    use crate::app::command_line;

    #[test]
    fn help_lists_each_command_once_and_status_finds_show() {
        let root = command_line();
        let project = root.find_subcommand("project").unwrap().clone();
        assert_eq!(project.find_subcommand("status").unwrap().get_name(), "show");
        for mut command in [root, project] {
            let help = command.render_help().to_string();
            for name in command
                .get_subcommands()
                .map(clap::Command::get_name)
                .filter(|name| *name != "help")
            {
                assert_eq!(help.matches(&format!("\n  {name} ")).count(), 1, "{name}: {help}");
            }
        }
    }
}
