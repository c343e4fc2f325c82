//! A cluster on hosts that `ssh` reaches: `wallaby cluster up` and `down`.

mod ssh;

use super::address::towards;
use super::create::{self, SECRET};
use super::serve::READY_MARKER;
use crate::cluster::ClusterError;
use crate::cluster::config::FILE;
use crate::cluster::trust::shared_account_warning;
use crate::error::Error;
use crate::system::stderr::report;
use clap::Args;
use serde::{Deserialize, Serialize};
use serde_json::json;
use ssh::{Facts, Ssh};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::time::Duration;
use wallaby_core::ids::Digest;
use wallaby_links::secret::Secret;

const STATE: &str = "hosts.json";
const DEFAULT_PORT: u16 = 7701;
const DEFAULT_FOLDER: &str = ".local/share/wallaby";
const NO_PYTHON: &str = "none";

/// Settings that later calls remember.
#[derive(Debug, Clone, Default, Args, Serialize, Deserialize)]
pub(crate) struct Options {
    /// The interpreter for user code on the hosts, or `none` [default: python3]
    #[arg(long, value_name = "COMMAND")]
    python: Option<String>,
    /// The nodes' port, for TCP and UDP [default: 7701]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    port: Option<u16>,
    /// Where new hosts keep their data, best on a local disk [default: .local/share/wallaby in the
    /// home directory]
    #[arg(long, value_name = "REMOTE")]
    remote_dir: Option<String>,
    /// A configuration file for ssh, instead of ~/.ssh/config
    #[arg(long, value_name = "FILE")]
    ssh_config: Option<PathBuf>,
    /// A setting of the nodes, such as slots=2; repeatable. An empty value removes it
    #[arg(long, value_name = "KEY=VALUE", value_parser = setting)]
    set: Vec<(String, String)>,
}

fn setting(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE, such as slots=2")?;
    let flag = key.rsplit('.').next().unwrap_or(key).replace('_', "-");
    let node = crate::cluster::config::ConfigFlags::augment_args(clap::Command::new("node"));
    let is_known = node.get_arguments().any(|it| it.get_long() == Some(&flag));
    let own = ["name", "data", "listen", "advertise", "seeds", "secret-file", "python"];
    if !is_known || own.contains(&flag.as_str()) {
        return Err(format!(
            "expected a setting of `wallaby node --help` other than {}",
            own.join(", ")
        ));
    }
    Ok((flag, value.to_owned()))
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Host {
    /// As `ssh` takes it.
    login: String,
    /// Set by the user; otherwise it is the one at which `sshd` is reached.
    chosen: Option<IpAddr>,
    /// `None` until the host has answered.
    address: Option<SocketAddr>,
    folder: String,
}

fn node_name(login: &str) -> String {
    let host = login.rsplit(['@', '/']).next().unwrap_or(login).chars().take(64);
    host.map(|it| if it.is_ascii_alphanumeric() || "_.".contains(it) { it } else { '-' }).collect()
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Cluster {
    hosts: Vec<Host>,
    /// Fixed when the cluster first starts.
    voters: Option<u32>,
    options: Options,
}

/// Starts a node on each known or new host that runs none.
///
/// # Errors
/// Names each host with a problem. The others are started, unless the cluster is new.
pub(crate) fn up(folder: &Path, hosts: &[String], options: &Options) -> Result<(), Error> {
    let mut cluster = Cluster::read(folder)?;
    if cluster.hosts.is_empty() && hosts.is_empty() {
        let example = format!("wallaby cluster up {} host1 host2 host3", folder.display());
        return Err(Error::Usage(format!("expected hosts after the folder, as in `{example}`")));
    }
    cluster.take(options);
    let secret_file = folder.join(SECRET);
    if !secret_file.exists() && cluster.hosts.is_empty() {
        std::fs::create_dir_all(folder).map_err(|source| Error::file(folder, source))?;
        create::secret(&secret_file)?;
    }
    let id = Secret::read(&secret_file).map_err(ClusterError::from)?.cluster_id();
    let secret =
        std::fs::read_to_string(&secret_file).map_err(|it| Error::file(&secret_file, it))?;
    hosts.iter().try_for_each(|host| cluster.add(host, &id))?;
    let program = std::env::current_exe().map_err(|error| Error::Unexpected(error.to_string()))?;
    let content = std::fs::read(&program).map_err(|source| Error::file(&program, source))?;
    let binary = format!("wallaby-{:.16}", Digest::of(&content).to_string());

    let mut probes = in_parallel(&cluster.hosts, |host| cluster.probe(host, &binary));
    cluster.assign_addresses(&mut probes);
    let is_unused =
        |facts: &Facts| !facts.contains_key("started") && !facts.contains_key("running");
    if cluster.voters.is_none() || probes.iter().all(|it| it.as_ref().is_ok_and(is_unused)) {
        require_all(&cluster.hosts, &probes)?;
        cluster.voters = Some(if cluster.hosts.len() < 3 { 1 } else { 3 });
    }
    let hosts = cluster.hosts.clone();
    let keeps_root = cluster.options.set.iter().any(|(key, value)| key == "user" && value == "0");
    let is_shared = |facts: &Facts| {
        !facts["python"].is_empty() && (keeps_root || facts.get("uid").is_none_or(|it| it != "0"))
    };
    let shared = hosts.iter().zip(&probes).filter(|(_, facts)| facts.as_ref().is_ok_and(is_shared));
    let warning = shared_account_warning(&shared.map(|(host, _)| &*host.login).collect::<Vec<_>>());
    cluster.hosts.retain(|host| host.address.is_some());
    cluster.write(folder)?;
    let started = in_parallel(hosts.iter().zip(probes), |(host, facts)| {
        cluster.start(host, &facts?, (&program, &binary), &secret)
    });
    if cluster.voters == Some(1) && cluster.options.set.iter().all(|it| it.0 != "voters") {
        report(
            "this cluster began with fewer than three hosts, so it stops while its one voter is down",
        );
    }
    warning.inspect(|warning| report(warning));
    require_all(&hosts, &started)
}

/// Stops the nodes of these hosts, or of all. Their data stays.
///
/// # Errors
/// Names each host that is unknown or cannot be reached.
pub(crate) fn down(folder: &Path, only: &[String]) -> Result<(), Error> {
    let cluster = Cluster::read(folder)?;
    if cluster.hosts.is_empty() {
        let folder = folder.display();
        return Err(Error::Usage(format!("{folder}: expected a folder of `wallaby cluster up`")));
    }
    let find = |login: &String| {
        let found = cluster.hosts.iter().find(|it| node_name(&it.login) == node_name(login));
        let all = cluster.hosts.iter().map(|it| it.login.as_str()).collect::<Vec<_>>().join(", ");
        found.cloned().ok_or(Error::Usage(format!("unknown host {login}, expected one of {all}")))
    };
    let hosts = match only {
        [] => cluster.hosts.clone(),
        _ => only.iter().map(find).collect::<Result<_, _>>()?,
    };
    let stopped = in_parallel(&hosts, |host| {
        let said = format!("{}: stopped; its data stays in {}", host.login, host.folder);
        cluster.ssh(host).call(&["stop"]).map(|_| report(&said))
    });
    require_all(&hosts, &stopped)
}

impl Cluster {
    fn read(folder: &Path) -> Result<Self, Error> {
        let path = folder.join(STATE);
        if path.exists() {
            let read = || Ok(serde_json::from_slice(&std::fs::read(&path)?)?);
            return read().map_err(|source: std::io::Error| Error::file(&path, source));
        }
        if folder.join(FILE).exists() {
            return Err(Error::Usage(format!(
                "{} has a cluster that `wallaby cluster up` did not start: choose another folder",
                folder.display()
            )));
        }
        Ok(Self::default())
    }

    fn write(&self, folder: &Path) -> Result<(), Error> {
        for (name, text) in [(STATE, format!("{:#}\n", json!(self))), (FILE, self.shared_config())]
        {
            let (path, new) = (folder.join(name), folder.join(format!("{name}.new")));
            // A killed call may have left it.
            let _ = std::fs::remove_file(&new);
            create::write_new(&new, &text)?;
            std::fs::rename(&new, &path).map_err(|source| Error::file(&path, source))?;
        }
        Ok(())
    }

    fn shared_config(&self) -> String {
        let seeds = json!(self.hosts.iter().filter_map(|host| host.address).collect::<Vec<_>>());
        let voters = self.voters.unwrap_or(1);
        format!(
            "# `wallaby cluster up` overwrites this file.\n[cluster]\nsecret_file = \"{SECRET}\"\n\
             seeds = {seeds}\nvoters = {voters}\n"
        )
    }

    fn take(&mut self, options: &Options) {
        let (new, old) = (options.clone(), &mut self.options);
        old.python = new.python.or(old.python.take());
        old.port = new.port.or(old.port);
        old.remote_dir = new.remote_dir.or(old.remote_dir.take());
        let config = new.ssh_config.and_then(|path| std::path::absolute(path).ok());
        old.ssh_config = config.or(old.ssh_config.take());
        for (key, value) in new.set {
            old.set.retain(|other| other.0 != key);
            old.set.extend((!value.is_empty()).then_some((key, value)));
        }
    }

    fn add(&mut self, text: &str, id: &str) -> Result<(), Error> {
        let (login, chosen) = text.split_once('=').map_or((text, None), |it| (it.0, Some(it.1)));
        let chosen = chosen.map(str::parse).transpose().map_err(|_| {
            Error::Usage(format!("{text}: expected an IP address after =, as in {login}=10.0.0.1"))
        })?;
        let name = node_name(login);
        if let Some(known) = self.hosts.iter_mut().find(|it| node_name(&it.login) == name) {
            known.chosen = chosen.or(known.chosen);
            return Ok(());
        }
        // Hosts may share their home directory.
        let root = self.options.remote_dir.as_deref().unwrap_or(DEFAULT_FOLDER);
        let folder = format!("{}/{id}/{name}", root.trim_start_matches("~/"));
        self.hosts.push(Host { login: login.to_owned(), chosen, address: None, folder });
        Ok(())
    }

    fn ssh<'a>(&'a self, host: &'a Host) -> Ssh<'a> {
        let config = self.options.ssh_config.as_deref();
        Ssh { login: &host.login, config, folder: host.folder.clone() }
    }

    fn probe(&self, host: &Host, binary: &str) -> Result<Facts, String> {
        let python = self.options.python.as_deref().unwrap_or("python3").trim_start_matches("~/");
        let facts = self.ssh(host).call(&["probe", python, binary])?;
        if !["system", "address", "python", "folder"].iter().all(|it| facts.contains_key(*it)) {
            return Err("its login does not run `sh`".to_owned());
        }
        let own = format!("{} {}", std::env::consts::OS, std::env::consts::ARCH);
        if !facts["system"].eq_ignore_ascii_case(&own) || !cfg!(target_os = "linux") {
            return Err(format!(
                "is {}, and this binary is for {own}; expected Linux and one architecture. Install Wallaby \
                 there, and start `wallaby node` yourself",
                facts["system"]
            ));
        }
        if facts["python"].is_empty() && python != NO_PYTHON {
            return Err(format!(
                "has no Python {python:?} in a non-interactive login: pass its path with --python, or \
                 `--python {NO_PYTHON}` for built-in models only"
            ));
        }
        Ok(facts)
    }

    /// A running node keeps its address.
    fn assign_addresses(&mut self, probes: &mut [Result<Facts, String>]) {
        let port = self.options.port.unwrap_or(DEFAULT_PORT);
        let seen = |facts: &Facts| facts["address"].parse::<IpAddr>().ok();
        let others = probes.iter().flatten().filter_map(seen);
        let own =
            others.map(|ip| SocketAddr::new(ip, port).to_string()).find_map(|it| towards(&it));
        for (at, probe) in probes.iter_mut().enumerate() {
            let host = &self.hosts[at];
            let Ok(facts) = probe else { continue };
            if facts.contains_key("running") && host.address.is_some() {
                continue;
            }
            // This machine may be one of the hosts.
            let ip = seen(facts).map(|ip| own.filter(|_| ip.is_loopback()).unwrap_or(ip));
            let address = host.chosen.or(ip).map(|ip| SocketAddr::new(ip, port));
            let twin = self.hosts.iter().find(|it| it.login != host.login && it.address == address);
            let remedy = format!("give its address as {}=IP", host.login);
            match (address, twin) {
                (None, _) => *probe = Err(format!("has no usable SSH_CONNECTION: {remedy}")),
                (Some(address), Some(twin)) => {
                    *probe = Err(format!(
                        "is at {address} like {}: if they differ, {remedy}",
                        twin.login
                    ))
                }
                _ => self.hosts[at].address = address,
            }
        }
    }

    fn start(
        &self,
        host: &Host,
        facts: &Facts,
        (program, binary): (&Path, &str),
        secret: &str,
    ) -> Result<(), String> {
        let (login, folder) = (&host.login, &facts["folder"]);
        let address = host.address.ok_or("has no address")?;
        let state = match (facts.contains_key("running"), facts.contains_key("binary")) {
            (true, true) => "runs already, with the settings of its start,",
            (true, false) => "runs another build, which `cluster down` and `up` replace,",
            (false, has_binary) => {
                if !has_binary {
                    self.ssh(host).upload(program, &format!("{folder}/upload"))?;
                }
                let (shared, name) = (self.shared_config(), node_name(login));
                let mut config = format!("{shared}\n[node]\nname = \"{name}\"\ndata = \"data\"\n");
                config += &match is_translated(address.ip(), facts) {
                    true => format!(
                        "listen = \"0.0.0.0:{}\"\nadvertise = \"{address}\"\n",
                        address.port()
                    ),
                    false => format!("listen = \"{address}\"\n"),
                };
                if !facts["python"].is_empty() {
                    config += &format!("python = {}\n", json!(facts["python"]));
                }
                let flags = self.options.set.iter().map(|(key, value)| format!("--{key}={value}"));
                let flags: Vec<String> = flags.collect();
                let mut words = vec!["start", binary, secret, &config, READY_MARKER];
                words.extend(flags.iter().map(String::as_str));
                self.ssh(host).call(&words)?;
                "started"
            }
        };
        TcpStream::connect_timeout(&address, Duration::from_secs(10)).map_err(|error| {
            format!(
                "its node runs, but this machine cannot reach {address}: {error}. Open that port, or use \
                 the cluster from the host, with `--cluster {folder}`. If the host has a public address \
                 besides, run `cluster down`, and `up` with {login}=IP"
            )
        })?;
        report(&format!("{login}: {state} at {address}; log: {folder}/node.log"));
        Ok(())
    }
}

/// Whether it is on none of the host's interfaces, as a cloud machine's public address is.
fn is_translated(ip: IpAddr, facts: &Facts) -> bool {
    let own: Vec<&str> =
        facts.get("interfaces").map_or("", String::as_str).split_whitespace().collect();
    ip.is_ipv4() && !ip.is_loopback() && !own.is_empty() && !own.contains(&ip.to_string().as_str())
}

fn in_parallel<T: Send, R: Send>(
    items: impl IntoIterator<Item = T>,
    work: impl Fn(T) -> R + Sync,
) -> Vec<R> {
    std::thread::scope(|scope| {
        let threads: Vec<_> = items.into_iter().map(|item| scope.spawn(|| work(item))).collect();
        threads.into_iter().map(|it| it.join().expect("errors are returned")).collect()
    })
}

fn require_all<T>(hosts: &[Host], results: &[Result<T, String>]) -> Result<(), Error> {
    let problems = hosts.iter().zip(results);
    let problems =
        problems.filter_map(|(host, it)| Some(format!("{}: {}", host.login, it.as_ref().err()?)));
    let text = problems.collect::<Vec<_>>().join("\n");
    if text.is_empty() { Ok(()) } else { Err(Error::Usage(text)) }
}
