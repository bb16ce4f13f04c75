//! `whitewater completions` and `whitewater man`: generated from the clap definitions.

use clap::{Args, Command};
use clap_complete::Shell;
use clap_mangen::Man;
use clap_mangen::roff::{Roff, roman};
use results::exit_code;

use super::{help, output};

/// The width of the help text, which roff then reflows.
const COLUMNS: usize = 80;

/// Flags of `completions`.
#[derive(Args)]
#[command(after_long_help = help::completions())]
pub struct CompletionArguments {
    /// The shell.
    #[arg(value_enum)]
    shell: Shell,
}

/// Flags of `man`.
#[derive(Args)]
#[command(after_long_help = help::man())]
pub struct ManArguments {}

/// Prints the completion script and returns the exit code.
pub fn completions(arguments: &CompletionArguments) -> u8 {
    let mut script = Vec::new();
    clap_complete::generate(
        arguments.shell,
        &mut super::command(COLUMNS),
        "whitewater",
        &mut script,
    );
    output::print_bytes(&script);
    exit_code::VALID
}

/// Prints the manual page and returns the exit code.
pub fn man(_: &ManArguments) -> u8 {
    match page() {
        Ok(page) => {
            output::print_bytes(&page);
            exit_code::VALID
        }
        Err(error) => {
            output::print_error(&format!("cannot write the manual page: {error}"));
            exit_code::HARNESS_FAILURE
        }
    }
}

/// One page for the program and all its commands.
fn page() -> std::io::Result<Vec<u8>> {
    let mut program = super::command(COLUMNS).disable_help_subcommand(true);
    program.build();
    let mut page = Vec::new();
    let man = Man::new(program.clone());
    man.render_title(&mut page)?;
    man.render_name_section(&mut page)?;
    man.render_synopsis_section(&mut page)?;
    man.render_description_section(&mut page)?;
    for command in program.get_subcommands() {
        add_command("whitewater", command, &mut page)?;
    }
    man.render_extra_section(&mut page)?;
    man.render_version_section(&mut page)?;
    Ok(page)
}

/// Appends a command and its subcommands.
fn add_command(above: &str, command: &Command, page: &mut Vec<u8>) -> std::io::Result<()> {
    // Options that are hidden from short help would otherwise lack their descriptions.
    let command = &command.clone().mut_args(|argument| argument.hide_short_help(false));
    let name = format!("{above} {}", command.get_name());
    let mut heading = Roff::new();
    heading.control("SH", [name.to_uppercase().as_str()]);
    if let Some(about) = command.get_about() {
        heading.text([roman(about.to_string())]);
    }
    heading.to_writer(page)?;
    let man = Man::new(command.clone());
    let mut sections = Vec::new();
    man.render_synopsis_section(&mut sections)?;
    man.render_options_section(&mut sections)?;
    man.render_extra_section(&mut sections)?;
    // Sections of a command are subsections of the page.
    let sections = String::from_utf8_lossy(&sections).replace("\n.SH ", "\n.SS ");
    page.extend(sections.as_bytes());
    command.get_subcommands().try_for_each(|below| add_command(&name, below, page))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_option_is_described() {
        let page = String::from_utf8(page().unwrap()).unwrap();
        let options = page.split("\n.TP\n").skip(1);
        for option in options.filter(|option| option.starts_with(r"\fB\-\-")) {
            let description = option.lines().nth(1);
            assert!(description.is_some_and(|text| !text.is_empty()), "{option}");
        }
    }

    #[test]
    fn the_page_has_every_command_and_flag() {
        let page = String::from_utf8(page().unwrap()).unwrap();
        for command in super::super::command(COLUMNS).get_subcommands() {
            let heading = format!("WHITEWATER {}", command.get_name().to_uppercase());
            assert!(page.contains(&heading), "{heading}");
            for flag in command
                .get_arguments()
                .filter(|it| !it.is_hide_set())
                .filter_map(|it| it.get_long())
            {
                assert!(page.contains(&flag.replace('-', "\\-")), "--{flag}");
            }
        }
        assert!(page.contains("WHITEWATER SOAK MERGE"));
    }
}
