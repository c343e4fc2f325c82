//! A real Prometheus scrapes a node's metrics on both of its ports.

use super::harness::ClusterLayout;
use super::launch::free_address;
use super::reference::TestStudy;
use super::waiting::{DEADLINE, ensure, poll_until};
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
        let message =
            b"SKIPPED: a Prometheus that reads metrics, as none is installed (prometheus)\n";
        std::io::stderr().write_all(message).unwrap();
    }
    installed
}

/// Sends a plain HTTP GET and returns the response body.
fn get(address: SocketAddr, path: &str) -> Result<String, String> {
    let send = || -> std::io::Result<String> {
        let mut stream = TcpStream::connect(address)?;
        stream.set_read_timeout(Some(Duration::from_secs(5)))?;
        write!(stream, "GET {path} HTTP/1.0\r\nHost: {address}\r\n\r\n")?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        Ok(response)
    };
    let response = send().map_err(|error| error.to_string())?;
    let (head, body) = response.split_once("\r\n\r\n").ok_or_else(|| response.clone())?;
    ensure(head.contains(" 200 "), || response.clone())?;
    Ok(body.to_owned())
}

/// A child process that is killed on drop.
struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn prometheus_scrapes_a_node_with_and_without_tls() {
    if !is_installed() {
        return;
    }
    let mut cluster = ClusterLayout::voters(1, "").set_up();
    let plain = free_address();
    let server = free_address();
    cluster.start_with("node1", &["--metrics", &plain.to_string()]);
    cluster.await_ready();
    let test_study = TestStudy { trials: 1, epochs: 1, partitions: 2, ..TestStudy::default() };
    cluster.submit(&test_study, &[]);
    cluster.await_phase(test_study.name, StudyPhase::Ended, DEADLINE);

    let page = get(plain, "/metrics").unwrap();
    let mut check = Command::new("promtool");
    let check = check.args(["check", "metrics"]).stdin(Stdio::piped());
    let mut check = check.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    check.stdin.take().unwrap().write_all(page.as_bytes()).unwrap();
    let checked = check.wait_with_output().unwrap();
    assert!(checked.status.success() && checked.stdout.is_empty(), "{checked:?}\n{page}");
    assert!(get(plain, "/v1/hello").is_err(), "nothing but metrics is told without encryption");

    cluster.run_ok(&["cluster", "certificate", "keys"]);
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
    let _prometheus = KillOnDrop(
        Command::new("prometheus")
            .arg(format!("--config.file={}", cluster.sandbox.path("prometheus.yml").display()))
            .arg(format!("--storage.tsdb.path={}", cluster.sandbox.path("series").display()))
            .arg(format!("--web.listen-address={server}"))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap(),
    );
    poll_until("Prometheus has read both", DEADLINE, || {
        let response = get(server, "/api/v1/query?query=wallaby_units_finished_total")?;
        let response: Json = serde_json::from_str(&response).map_err(|error| error.to_string())?;
        let found = response["data"]["result"].as_array().cloned().unwrap_or_default();
        let value =
            |series: &Json| series["value"][1].as_str().and_then(|text| text.parse::<f64>().ok());
        let units = found.iter().filter(|series| value(series) >= Some(3.0)).count();
        ensure(units == 2, || response.to_string())
    });
    // Every query of the Grafana dashboard must return data.
    let board: Json = serde_json::from_str(include_str!("../../../docker/grafana.json")).unwrap();
    let panels = board["panels"].as_array().unwrap();
    let queries = panels.iter().map(|panel| panel["targets"][0]["expr"].as_str().unwrap());
    for query in queries {
        let query = query.replace("$__rate_interval", "1m");
        let encoded: String = query.bytes().map(|byte| format!("%{byte:02x}")).collect();
        poll_until(&query, DEADLINE, || {
            let response = get(server, &format!("/api/v1/query?query={encoded}"))?;
            let response: Json =
                serde_json::from_str(&response).map_err(|error| error.to_string())?;
            let found = response["data"]["result"].as_array().is_some_and(|all| !all.is_empty());
            ensure(found, || response.to_string())
        });
    }
}
