//! A test node in its own process, because actor registries are per process. It runs this test
//! binary again with only [`second_process`], takes commands on standard input, and reports events
//! on standard output.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::SocketAddr;
use std::process::{Child, ChildStdin, Command as Process, Stdio};
use std::sync::{Arc, Mutex, mpsc as sync};
use std::time::{Duration, Instant};

use tokio::sync::mpsc;
use wallaby_links::peers::Peers;
use wallaby_links::port::Port;
use wallaby_links::secret::Secret;
use wallaby_links::tls::Identity;

use crate::cluster::messenger::Messenger;
use crate::cluster::sessions::{SessionChange, Sessions, SessionsArgs};

const SECRET: &str = "WALLABY_TEST_SESSIONS_SECRET";
const NAME: &str = "WALLABY_TEST_SESSIONS_NAME";
const LISTEN: &str = "WALLABY_TEST_SESSIONS_LISTEN";
pub(super) const TEST_TIMEOUT: Duration = Duration::from_secs(60);

/// A handle to the child process.
pub(super) struct Node {
    process: Child,
    input: ChildStdin,
    lines: sync::Receiver<String>,
    /// Lines that arrived while waiting for another one.
    skipped: Vec<String>,
    pub(super) name: String,
    pub(super) address: String,
}

impl Node {
    pub(super) fn start(secret: &str, name: &str) -> Self {
        Self::start_at(secret, name, "127.0.0.1:0")
    }

    pub(super) fn start_at(secret: &str, name: &str, listen: &str) -> Self {
        let mut process = Process::new(std::env::current_exe().unwrap())
            .args(["--exact", "cluster::sessions::tests::test_node::second_process", "--nocapture"])
            .env(SECRET, secret)
            .env(NAME, name)
            .env(LISTEN, listen)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let input = process.stdin.take().unwrap();
        let output = BufReader::new(process.stdout.take().unwrap());
        let (sender, lines) = sync::channel();
        std::thread::spawn(move || {
            for line in output.lines().map_while(Result::ok) {
                // The test harness writes into the same lines.
                if let Some((_, text)) = line.split_once('@') {
                    let _ = sender.send(text.to_owned());
                }
            }
        });
        let name = name.to_owned();
        let mut node =
            Self { process, input, lines, skipped: Vec::new(), name, address: String::new() };
        let listening = node.expect_line("listening ");
        node.address = listening["listening ".len()..].to_owned();
        node
    }

    pub(super) fn command(&mut self, line: &str) {
        writeln!(self.input, "{line}").unwrap();
    }

    /// Waits for the next line that starts with `start`.
    pub(super) fn expect_line(&mut self, start: &str) -> String {
        if let Some(index) = self.skipped.iter().position(|line| line.starts_with(start)) {
            return self.skipped.remove(index);
        }
        let deadline = Instant::now() + TEST_TIMEOUT;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            match self.lines.recv_timeout(left) {
                Ok(line) if line.starts_with(start) => return line,
                Ok(line) => self.skipped.push(line),
                Err(error) => {
                    panic!("{}: no line {start:?} ({error}), but {:?}", self.name, self.skipped)
                }
            }
        }
    }

    /// Waits until all earlier commands are done, and returns the unread lines.
    pub(super) fn drain_lines(&mut self) -> Vec<String> {
        self.command("echo done");
        self.expect_line("done");
        std::mem::take(&mut self.skipped)
    }

    /// Asserts that no line arrives within `time`. The absence of an event has no condition to wait
    /// for.
    pub(super) fn expect_silence(&mut self, time: Duration) {
        assert_eq!(self.skipped, Vec::<String>::new());
        let nothing = self.lines.recv_timeout(time);
        assert!(nothing.is_err(), "{nothing:?}");
    }

    pub(super) fn connect(&mut self, other: &Self) {
        self.command(&format!("keep {} {}", other.name, other.address));
    }

    pub(super) fn signal(&self, signal: &str) {
        let status =
            Process::new("kill").args([signal, &self.process.id().to_string()]).status().unwrap();
        assert!(status.success());
    }

    /// Returns once the process has stopped. Its threads run on until one has received the signal.
    pub(super) fn freeze(&self) {
        self.signal("-STOP");
        let (id, deadline) = (self.process.id().to_string(), Instant::now() + TEST_TIMEOUT);
        let state = || Process::new("ps").args(["-o", "stat=", "-p", &id]).output().unwrap().stdout;
        while !state().contains(&b'T') {
            assert!(Instant::now() < deadline, "{} does not stop", self.name);
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

pub(super) fn secret() -> String {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("secret");
    Secret::generate().write_new(&path).unwrap();
    std::fs::read_to_string(&path).unwrap()
}

fn emit(line: &str) {
    // One write, so that lines of several tasks do not mix.
    let _ = std::io::stdout().write_all(format!("@{line}\n").as_bytes());
}

/// Not a test of its own, but the program of a [`Node`].
#[test]
fn second_process() {
    let (Ok(secret), Ok(name), Ok(listen)) =
        (std::env::var(SECRET), std::env::var(NAME), std::env::var(LISTEN))
    else {
        return;
    };
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    runtime.block_on(node(Secret::from_hex(&secret).unwrap(), name, listen.parse().unwrap()));
}

async fn node(secret: Secret, name: String, listen: SocketAddr) {
    let identity = Arc::new(Identity::new(&secret).unwrap());
    let (sender, streams) = mpsc::channel(16);
    let port = Port::bind(listen, Arc::clone(&identity), Default::default(), sender).unwrap();
    let (inbox_sender, inbox) = mpsc::channel(4);
    let messenger = Messenger::start(&name, inbox_sender).await.unwrap();
    let sessions = Sessions::start(SessionsArgs {
        hostname: port.local_addr().to_string(),
        name,
        cookie: "cookie".to_owned(),
        peers: Peers::new(identity),
        streams,
    })
    .await
    .unwrap();
    let mut events = sessions.events();
    tokio::spawn(async move {
        while let Some(change) = events.recv().await {
            match change {
                SessionChange::Up(name) => emit(&format!("up {name}")),
                SessionChange::Down(name) => emit(&format!("down {name}")),
            }
        }
    });
    let (hold, is_held) = tokio::sync::watch::channel(false);
    tokio::spawn(read_inbox(inbox, is_held));
    emit(&format!("listening {}", port.local_addr()));
    let input = Arc::new(Mutex::new(BufReader::new(std::io::stdin())));
    loop {
        let input = Arc::clone(&input);
        let line = tokio::task::spawn_blocking(move || {
            let mut line = String::new();
            input.lock().unwrap().read_line(&mut line).map(|_| line)
        });
        let line = line.await.unwrap().unwrap_or_default();
        let words: Vec<&str> = line.split_whitespace().collect();
        match words[..] {
            ["keep", name, address] => sessions.connect(name, address),
            ["drop", name] => sessions.disconnect(name),
            ["hold", on] => {
                hold.send_replace(on == "on");
            }
            ["send", to, size, times] => send(&messenger, to, size, times),
            ["wire", to, byte] => wire(to, byte.parse().unwrap()),
            ["listeners"] => emit(&format!("listeners {:?}", listeners())),
            ["echo", word] => emit(word),
            _ => return,
        }
    }
}

async fn read_inbox(
    mut inbox: mpsc::Receiver<(String, Vec<u8>)>,
    mut is_held: tokio::sync::watch::Receiver<bool>,
) {
    while is_held.wait_for(|is_held| !is_held).await.is_ok() {
        let Some((from, body)) = inbox.recv().await else { return };
        let number = body.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes));
        emit(&format!("message {from} {} {number}", body.len()));
    }
}

/// Sends messages that start with their sequence number, until one is rejected.
fn send(messenger: &Messenger, to: &str, size: &str, times: &str) {
    let size: usize = size.parse().unwrap();
    let mut sent = 0;
    let end = loop {
        if sent == times.parse::<u64>().unwrap() {
            break "all".to_owned();
        }
        let mut body = vec![0; size];
        if let Some(number) = body.first_chunk_mut() {
            *number = sent.to_le_bytes();
        }
        match messenger.send(to, body) {
            Ok(()) => sent += 1,
            Err(error) => break format!("{error:?}"),
        }
    };
    emit(&format!("sent {sent} {end}"));
}

/// Sends undecodable bytes to a peer's endpoint.
fn wire(to: &str, byte: u8) {
    for member in ractor::pg::get_members(&format!("wallaby-post/{to}")) {
        let _ = member.send_serialized(ractor::message::SerializedMessage::Cast {
            variant: "unknown".to_owned(),
            args: vec![byte; 40],
            metadata: None,
        });
    }
}

/// The ports of IPv4 and IPv6 on which this process listens.
fn listeners() -> Vec<u16> {
    let mut inodes = std::collections::BTreeSet::new();
    for entry in std::fs::read_dir("/proc/self/fd").unwrap().flatten() {
        if let Ok(link) = std::fs::read_link(entry.path())
            && let Some(inode) = link.to_string_lossy().strip_prefix("socket:[")
        {
            inodes.insert(inode.trim_end_matches(']').to_owned());
        }
    }
    let mut ports = Vec::new();
    for table in ["/proc/self/net/tcp", "/proc/self/net/tcp6"] {
        for line in std::fs::read_to_string(table).unwrap_or_default().lines().skip(1) {
            let fields: Vec<&str> = line.split_whitespace().collect();
            let listening = fields.get(3) == Some(&"0A");
            if listening && fields.get(9).is_some_and(|inode| inodes.contains(*inode)) {
                let port = fields[1].rsplit_once(':').unwrap().1;
                ports.push(u16::from_str_radix(port, 16).unwrap());
            }
        }
    }
    ports
}
