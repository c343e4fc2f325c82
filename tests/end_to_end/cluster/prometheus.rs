//! A real Prometheus scrapes a node's metrics on both of its ports.

use super::harness::Layout;
use super::launch::free_address;
use super::reference::Plot;
use super::waiting::{DEADLINE, await_some, holds};
use serde_json::Value as Json;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use wallaby_actors::cluster::api_types::StudyPhase;

/// Whether Prometheus is installed. If not, prints a skip notice that bypasses the output capture.
fn is_installed() -> bool {
    let version = |program| Command::new(program).arg("--version").output().is_ok();
    let installed = version("prometheus") && version("promtool");
    if !installed {
        let words =
            b"SKIPPED: a Prometheus that reads metrics, as none is installed (prometheus)\n";
        std::io::stderr().write_all(words).unwrap();
    }
    installed
}

/// Sends a plain HTTP GET and returns the response body.
fn get(address: SocketAddr, path: &str) -> Result<String, String> {
    let ask = || -> std::io::Result<String> {
        let mut stream = TcpStream::connect(address)?;
        stream.set_read_timeout(Some(Duration::from_secs(5)))?;
        write!(stream, "GET {path} HTTP/1.0\r\nHost: {address}\r\n\r\n")?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        Ok(answer)
    };
    let answer = ask().map_err(|error| error.to_string())?;
    let (head, body) = answer.split_once("\r\n\r\n").ok_or_else(|| answer.clone())?;
    holds(head.contains(" 200 "), || answer.clone())?;
    Ok(body.to_owned())
}

/// A child process that is killed on drop.
struct Ended(Child);

impl Drop for Ended {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn a_prometheus_reads_the_metrics_of_a_node_with_and_without_encryption() {
    if !is_installed() {
        return;
    }
    let mut cluster = Layout::voters(1, "").set_up();
    let plain = free_address();
    let server = free_address();
    cluster.start_with("node1", &["--metrics", &plain.to_string()]);
    cluster.await_ready();
    let plot = Plot { trials: 1, epochs: 1, partitions: 2, ..Plot::default() };
    cluster.submit(&plot, &[]);
    cluster.await_phase(plot.name, StudyPhase::Ended, DEADLINE);

    let page = get(plain, "/metrics").unwrap();
    let mut check = Command::new("promtool");
    let check = check.args(["check", "metrics"]).stdin(Stdio::piped());
    let mut check = check.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    check.stdin.take().unwrap().write_all(page.as_bytes()).unwrap();
    let checked = check.wait_with_output().unwrap();
    assert!(checked.status.success() && checked.stdout.is_empty(), "{checked:?}\n{page}");
    assert!(get(plain, "/v1/hello").is_err(), "nothing but metrics is told without encryption");

    cluster.said(&["cluster", "certificate", "keys"]);
    let node = cluster.node("node1").address;
    cluster.sandbox.write(
        "prometheus.yml",
        format!(
            "global:\n  scrape_interval: 1s\nscrape_configs:\n\
             - job_name: plain\n  static_configs:\n  - targets: ['{plain}']\n\
             - job_name: encrypted\n  scheme: https\n  tls_config:\n\
             \x20   ca_file: keys/authority.pem\n    cert_file: keys/client.pem\n\
             \x20   key_file: keys/client.key\n    server_name: node.wallaby\n\
             \x20 static_configs:\n  - targets: ['{node}']\n"
        ),
    );
    let _prometheus = Ended(
        Command::new("prometheus")
            .arg(format!("--config.file={}", cluster.sandbox.path("prometheus.yml").display()))
            .arg(format!("--storage.tsdb.path={}", cluster.sandbox.path("series").display()))
            .arg(format!("--web.listen-address={server}"))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap(),
    );
    await_some("Prometheus has read both", DEADLINE, || {
        let answer = get(server, "/api/v1/query?query=wallaby_units_finished_total")?;
        let answer: Json = serde_json::from_str(&answer).map_err(|error| error.to_string())?;
        let found = answer["data"]["result"].as_array().cloned().unwrap_or_default();
        let value = |of: &Json| of["value"][1].as_str().and_then(|it| it.parse::<f64>().ok());
        let units = found.iter().filter(|of| value(of) >= Some(3.0)).count();
        holds(units == 2, || answer.to_string())
    });
    // Every query of the Grafana dashboard must return data.
    let board: Json = serde_json::from_str(include_str!("../../../docker/grafana.json")).unwrap();
    let panels = board["panels"].as_array().unwrap();
    let asked = panels.iter().map(|panel| panel["targets"][0]["expr"].as_str().unwrap());
    for question in asked {
        let question = question.replace("$__rate_interval", "1m");
        let encoded: String = question.bytes().map(|byte| format!("%{byte:02x}")).collect();
        await_some(&question, DEADLINE, || {
            let answer = get(server, &format!("/api/v1/query?query={encoded}"))?;
            let answer: Json = serde_json::from_str(&answer).map_err(|error| error.to_string())?;
            let found = answer["data"]["result"].as_array().is_some_and(|all| !all.is_empty());
            holds(found, || answer.to_string())
        });
    }
}
