//! The folder of `#@ witness`: looks at it, or creates a number in it, and says which number is the newest and who made it.
//! Not here: when it is asked and what follows (core, voices), the ways to it (folder/).

pub mod bucket;
pub mod shell;
#[cfg(test)]
mod tests;

use crate::bridge::ToHeart;
use crate::machine::random;
use crate::text::clean;
use crate::timer::Timer;
use bucket::Bucket;
use shell::Shell;
use std::path::Path;
use std::time::Duration;
use systole_config::{Configuration, Witness};
use systole_core::right::{Line, Right};
use systole_core::vote::Seat;
use systole_core::{Creation, GroupId, Input, Made, Newest, NodeName, Reply};
use tokio::sync::mpsc::{Sender, UnboundedSender, channel};

/// After this time a question is given up, and its process is killed.
const DEADLINE: Timer = Timer::new("witness-store-timeout", Duration::from_secs(10));
pub const LATE: &str = "it does not answer within";
/// Numbers that are left when older ones are removed.
const KEPT: usize = 8;
/// Names have twelve digits, so that the alphabet sorts them.
const NUMBERS: u64 = 1_000_000_000_000;
/// The last word of a number that counts the other node out, and of one that does not.
const OUT: &str = "takes";
const IN: &str = "holds";
/// The last word of a number in the row of a copy.
const ALONE: &str = "alone";
const TWICE: &str = "it gives one name away twice, so it would say yes to both nodes";

#[derive(Debug)]
pub struct Folder {
    way: Way,
    me: NodeName,
    /// The name that a look tries twice. It stays the same, so that looks that were killed leave only one behind.
    trial: u64,
}

#[derive(Debug)]
enum Way {
    Shell(Box<Shell>),
    Bucket(Bucket),
}

/// What is done before the folder is read. Names and words have twelve digits.
#[derive(Debug, Clone)]
enum Verb {
    /// Tries `try.NAME` twice and removes it. A folder without a mark gets `mark.WORD`.
    Look { name: String, word: String },
    /// Creates that name unless it exists, with the word and the text inside. A copy has its own row, `right.COPY.NAME`, and the
    /// listing is of that row.
    Create { copy: Option<String>, name: String, word: String, text: String },
}

/// What heart asks.
#[derive(Debug)]
pub enum Errand {
    Row(Option<Creation>),
    Right { copy: GroupId, number: u64 },
}

/// What stands in the folder. What is missing there is empty here.
#[derive(Debug, Default)]
struct Listing {
    mark: String,
    newest: String,
    inside: String,
}

impl Folder {
    /// `directory` holds the keys. `asker` tells the daemon from a command on the same node.
    pub fn new(folder: &systole_config::Folder, directory: &Path, me: &NodeName, asker: &str) -> Folder {
        use systole_config::Folder::{Dir, S3, Ssh};
        let way = match folder {
            Dir { path } => Way::Shell(Shell::here(path).into()),
            Ssh { login, port, path } => Way::Shell(Shell::over(shell::Ssh::new(login, *port, directory), path).into()),
            S3 { server, bucket, prefix, region } => {
                Way::Bucket(Bucket::new(server, bucket, prefix, region.as_deref(), directory))
            }
        };
        Folder { way, me: me.clone(), trial: GroupId::of_key(&format!("{me} {asker}")).0.into() }
    }

    /// # Errors
    /// A sentence for people.
    pub async fn ask(&mut self, create: Option<Creation>) -> Result<(Newest, Made), String> {
        let drawn = random().map(u64::from_ne_bytes).map_err(|error| format!("no word can be drawn: {error}"))?;
        let word = digits(drawn % NUMBERS);
        let verb = match create {
            None => Verb::Look { name: digits(self.trial), word: word.clone() },
            Some(Creation { number: NUMBERS.., .. }) => return Err("its numbers are used up: empty it".to_owned()),
            Some(Creation { number, out }) => {
                let text = format!("{} {}", self.me, if out { OUT } else { IN });
                Verb::Create { copy: None, name: digits(number), word: word.clone(), text }
            }
        };
        let listing = self.carry_out(&verb).await?;
        Ok(self.weigh(&listing, &word))
    }

    /// Tries to take that number of a copy, and gives the mark of the folder with the newest line. A number whose maker died before
    /// it wrote its name is nobody's.
    async fn ask_right(&mut self, copy: GroupId, number: u64, nodes: &[NodeName]) -> Result<(u32, Line), String> {
        let (copy, text) = (Some(digits(copy.0.into())), format!("{} {ALONE}", self.me));
        let verb = Verb::Create { copy, name: digits(number), word: digits(0), text };
        let Listing { mark, newest, inside } = self.carry_out(&verb).await?;
        let node = match inside.split_ascii_whitespace().collect::<Vec<_>>()[..] {
            [_, maker, ALONE] => nodes.iter().find(|node| node.as_str() == maker),
            _ => None,
        };
        let line = node
            .zip(newest.parse().ok())
            .map(|(node, number)| Line { number, right: Right::Of(Seat::of(node, nodes)) });
        Ok((GroupId::of_key(&mark).0, line.ok_or("its newest number names no node")?))
    }

    async fn carry_out(&mut self, verb: &Verb) -> Result<Listing, String> {
        let asked = async {
            match &mut self.way {
                Way::Shell(shell) => shell.ask(verb).await,
                Way::Bucket(bucket) => bucket.ask(verb).await,
            }
        };
        let late = || format!("{LATE} {} s", DEADLINE.get().as_secs());
        tokio::time::timeout(DEADLINE.get(), asked).await.map_err(|_| late())?.map_err(|why| clean(&why, 300))
    }

    /// A creation counts only if its word stands in the newest number: an old number is free again once it was removed.
    fn weigh(&self, Listing { mark, newest, inside }: &Listing, word: &str) -> (Newest, Made) {
        let newest = Newest { mark: GroupId::of_key(mark).0, number: newest.parse().unwrap_or(0) };
        let made = match inside.split_ascii_whitespace().collect::<Vec<_>>()[..] {
            _ if newest.number == 0 => Made::Otherwise,
            [drawn, _, OUT | IN] if drawn == word => Made::AsAsked,
            [_, _, IN] => Made::Otherwise,
            [_, maker, OUT] if maker == self.me.as_str() => Made::Otherwise,
            _ => Made::Against,
        };
        (newest, made)
    }
}

fn digits(number: u64) -> String {
    format!("{number:012}")
}

fn is_digits(name: &str) -> bool {
    name.len() == 12 && name.bytes().all(|byte| byte.is_ascii_digit())
}

/// Answers the questions of heart, which puts one at a time for each row. Nothing without a folder.
pub fn serve(configuration: &Configuration, to_heart: UnboundedSender<ToHeart>) -> Option<Sender<Errand>> {
    let Some(Witness::Folder(folder)) = &configuration.witness else { return None };
    let mut folder = Folder::new(folder, &configuration.directory, &configuration.core.me, "daemon");
    let ((asker, mut errands), nodes) = (channel(1 + configuration.groups.len()), configuration.core.nodes.clone());
    tokio::spawn(async move {
        while let Some(errand) = errands.recv().await {
            let reply = match errand {
                Errand::Row(create) => Reply::Folder { answer: folder.ask(create).await },
                // What is wrong with the folder is told by the questions of the other row.
                Errand::Right { copy, number } => {
                    Reply::Right { copy, line: folder.ask_right(copy, number, &nodes).await.ok() }
                }
            };
            // A closed queue means that heart is gone.
            let _ = to_heart.send(ToHeart::News(Input::Reply(reply)));
        }
    });
    Some(asker)
}
