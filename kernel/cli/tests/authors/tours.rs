//! Runs the guides and the pages on operations as they are written. Each file of `tours/` leads through some pages, on machines
//! of its own, which `machines.sh` simulates. A tour has one step in each paragraph, after its comments:
//!
//! - `needs PROGRAM…` skips the tour if one is missing.
//! - `build WORKSPACE PACKAGE…` builds Wasm guests.
//! - `page FOLDER/NAME` runs a page.
//! - Any other paragraph has commands that prepare the next page.
use crate::authors::{
    bench::{run, sampan},
    pages::{Block, blocks, only_reads, output, shows},
};
use harness::{
    cargo::clean,
    guests, leftovers,
    network::{isolate, possible},
    paths::{self, root},
    permit::Permit,
    test_server::TIMEOUT,
    tools::have,
};
use std::{
    env, fs,
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

/// The guides that `first_hour` and `tutorial` run.
const RUN_ELSEWHERE: [&str; 6] = [
    "guides/tutorial",
    "guides/writing-a-network-plugin",
    "guides/writing-a-scheduler",
    "guides/writing-a-storage-driver",
    "guides/writing-an-admission-policy",
    "guides/writing-an-operator",
];

/// The words of a shell after which another command or a file follows.
const OPERATORS: [&str; 6] = ["|", "||", "&", "&&", "<", ">"];

/// The tours run side by side, since they mostly wait. `SAMPAN_TOUR` names a single one.
#[test]
fn the_pages_of_all_tours_work_as_written() {
    if !possible() {
        return;
    }
    let _permit = Permit::acquire();
    let mut tours = files("kernel/cli/tests/authors/tours");
    tours.retain(|tour| env::var("SAMPAN_TOUR").map_or(true, |wanted| wanted == stem(tour)));
    assert!(!tours.is_empty());

    thread::scope(|scope| {
        for tour in &tours {
            scope.spawn(move || follow(&fs::read_to_string(tour).unwrap()));
        }
    });
}

#[test]
fn each_block_is_run_or_is_marked_and_parses() {
    let tours = files("kernel/cli/tests/authors/tours");
    let tours = String::from_iter(tours.iter().map(|tour| fs::read_to_string(tour).unwrap()));
    let mut faults = Vec::new();
    for folder in ["guides", "operations"] {
        let mut pages = files(&format!("docs/{folder}"));
        pages.retain(|path| path.extension().is_some_and(|extension| extension == "md"));
        for name in pages.iter().map(|path| format!("{folder}/{}", stem(path))) {
            let is_run = RUN_ELSEWHERE.contains(&name.as_str()) || tours.contains(&format!("\n\npage {name}\n"));
            for block in page(&name) {
                match block {
                    Block::NotRun(text) => faults.extend(refusals(&text).iter().map(|why| format!("{name}: {why}"))),
                    Block::Commands(text) if !is_run => {
                        faults.push(format!("{name}: add the page to a tour, or mark this block:\n{text}"));
                    }
                    _ => {}
                }
            }
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn a_wrong_command_or_flag_does_not_parse() {
    assert_eq!(
        refusals("sudo A=b sampan install \\\n --no-agent # --wrong\nsystemctl stop sampan").len(),
        0
    );
    assert_eq!(
        refusals("./sampan wrong\ntrue | sampan exec web \\\n --wrong -- ls").len(),
        2
    );
}

/// Returns the errors of the calls of `sampan` in a script. `--help` ends each call once its other words have been read.
fn refusals(script: &str) -> Vec<String> {
    let script = script.replace("\\\n", " ");
    let mut errors = Vec::new();
    for line in script.lines().filter(|line| line.contains("sampan ")) {
        let words = shlex::split(line).unwrap_or_else(|| panic!("a quote is open: {line}"));
        for call in words.split(|word| OPERATORS.contains(&word.as_str())) {
            let mut words = call.iter().skip_while(|word| *word == "sudo" || word.contains('='));
            if words
                .next()
                .is_some_and(|program| program.trim_start_matches("./") == "sampan")
            {
                let done = run(sampan("").args(words.take_while(|word| *word != "--")).arg("--help"));
                if !done.status.success() {
                    errors.push(format!("{line}\n{}", String::from_utf8_lossy(&done.stderr)));
                }
            }
        }
    }
    errors
}

fn files(dir: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(root().join(dir)).unwrap();
    entries.map(|entry| entry.unwrap().path()).collect()
}

fn stem(path: &Path) -> &str {
    path.file_stem().unwrap().to_str().unwrap()
}

fn page(name: &str) -> Vec<Block> {
    blocks(&fs::read_to_string(root().join(format!("docs/{name}.md"))).unwrap())
}

pub fn follow(tour: &str) {
    isolate();
    let machines = Machines(tempfile::tempdir().unwrap());
    for step in tour.split("\n\n") {
        let lines = Vec::from_iter(step.lines().skip_while(|line| line.starts_with('#')));
        let step = lines.join("\n");
        let began = Instant::now();
        match Vec::from_iter(step.split_whitespace()).as_slice() {
            [] => {}
            ["needs", programs @ ..] if !have(programs) => return,
            ["needs", ..] => {}
            ["build", workspace, packages @ ..] => drop(guests::build(workspace, "wasm32-wasip2", packages)),
            ["page", name] => {
                machines.follow(name).unwrap_or_else(|why| panic!("{name}: {why}"));
                println!("{name}: {:.0?}", began.elapsed());
            }
            _ => print!("{}", machines.run(&step).unwrap_or_else(|why| panic!("{why}"))),
        }
    }
}

/// The machines of a tour, which are removed with their pods when this is dropped.
struct Machines(tempfile::TempDir);

impl Machines {
    fn follow(&self, name: &str) -> Result<(), String> {
        let mut blocks = page(name).into_iter().peekable();
        while let Some(block) = blocks.next() {
            match block {
                Block::Commands(commands) => match blocks.next_if(|next| matches!(next, Block::Shown(_))) {
                    Some(Block::Shown(shown)) => self.check(&commands, &shown)?,
                    _ => self.check(&commands, "")?,
                },
                Block::File { path, text } => fs::write(self.0.path().join("work").join(path), text).unwrap(),
                Block::Shown(text) => return Err(format!("no commands come before {text}")),
                Block::NotRun(_) => {}
            }
        }
        Ok(())
    }

    /// Runs a block, and repeats its last commands, if they only read, until the page's lines have been printed.
    fn check(&self, commands: &str, shown: &str) -> Result<(), String> {
        let lines = Vec::from_iter(commands.lines());
        let reading = lines.iter().rev().take_while(|line| only_reads(line)).count();
        let (once, repeated) = lines.split_at(lines.len() - reading);
        let first = output(self.run(&once.join("\n")), shown)?;

        // An autoscaler takes longer than anything else that a page waits for.
        let end = Instant::now() + 2 * TIMEOUT;
        loop {
            let rest = output(self.run(&repeated.join("\n")), shown);
            let checked = rest.and_then(|rest| shows(&format!("{first}{rest}"), shown));
            if checked.is_ok() || repeated.is_empty() || Instant::now() > end {
                return checked;
            }
            thread::sleep(Duration::from_millis(500));
        }
    }

    /// Runs commands on the current machine, and returns their output; as an error if one fails.
    fn run(&self, commands: &str) -> Result<String, String> {
        if commands.is_empty() {
            return Ok(String::new());
        }
        let mut bash = clean("bash");
        bash.arg(root().join("kernel/cli/tests/authors/machines.sh"));
        bash.arg(commands).current_dir(self.0.path());
        bash.env("SAMPAN", paths::binary()).env("CLONE", root());
        bash.env("GUESTS", paths::guests()).env("CACHE", paths::cache());

        let done = run(&mut bash);
        let printed = String::from_utf8_lossy(&[done.stdout, done.stderr].concat()).into_owned();
        if done.status.success() {
            Ok(printed)
        } else {
            Err(format!("{commands}\n{printed}"))
        }
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        for machine in fs::read_dir(self.0.path().join("machines"))
            .into_iter()
            .flatten()
            .flatten()
        {
            let pods = leftovers::pods(&machine.path().join("var/lib/sampan"));
            leftovers::wipe(&machine.path(), &pods);
        }
    }
}
