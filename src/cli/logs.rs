//! `wallaby logs RUN TRIAL`.

use super::{Outcome, RunPath, show};
use crate::cluster::{Client, block_on};
use crate::error::{Code, Error};
use crate::open_run::LOGS;
use crate::run_folder::RunFolder;
use clap::Args;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::time::Duration;
use wallaby_actors::cluster::api_types::StudyPhase;

/// Between two looks at a log that grows.
const LOOK: Duration = Duration::from_millis(250);

/// Show a trial's output
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby logs runs/train-1 3
  wallaby logs runs/train-1 3 --follow
  wallaby logs train 3 --cluster my-cluster

Only your own code produces output, not the built-in models; see docs/programs.md.")]
pub(super) struct LogsArgs {
    #[command(flatten)]
    path: RunPath,
    /// The trial number
    #[arg(value_name = "TRIAL")]
    trial: u32,
    /// Stream new output until the run ends
    #[arg(long)]
    follow: bool,
}

pub(super) fn logs(args: &LogsArgs) -> Outcome {
    if let Some((client, name)) = args.path.remote()? {
        return block_on(args.of_cluster(&client, name));
    }
    let folder = RunFolder::at(&args.path.run);
    folder.require()?;
    let path = folder.join(LOGS).join(format!("trial-{}.txt", args.trial));
    let mut file = File::open(&path).map_err(|_| args.nothing(&path.display().to_string()))?;
    loop {
        // Asked first: what came before the end of the run is read then.
        let is_over = !args.follow || folder.lock_to_read().is_ok();
        let mut text = Vec::new();
        file.read_to_end(&mut text).map_err(|source| Error::file(&path, source))?;
        show(&String::from_utf8_lossy(&text));
        if is_over {
            return Ok(Code::Done);
        }
        std::thread::sleep(LOOK);
    }
}

impl LogsArgs {
    fn nothing(&self, place: &str) -> Error {
        let trial = self.trial;
        Error::Usage(format!(
            "{place}: trial {trial} has printed nothing, or is no program of yours"
        ))
    }

    /// The same from all nodes: a trial may have been on several.
    async fn of_cluster(&self, client: &Client, name: &str) -> Outcome {
        let (mut known, mut last) = (BTreeMap::new(), None);
        loop {
            let is_over = !self.follow || client.study(name).await?.phase == StudyPhase::Ended;
            loop {
                let parts = client.log(name, self.trial, &known).await?;
                let mut news = parts.into_iter().filter(|part| !part.text.is_empty()).peekable();
                if news.peek().is_none() {
                    break;
                }
                for part in news {
                    if last.as_ref() != Some(&part.node) {
                        show(&format!("-- {} --\n", part.node));
                    }
                    show(&part.text);
                    known.insert(part.node.clone(), part.after);
                    last = Some(part.node);
                }
            }
            if is_over {
                return if known.is_empty() { Err(self.nothing(name)) } else { Ok(Code::Done) };
            }
            tokio::time::sleep(LOOK).await;
        }
    }
}
