//! The exact error messages, and the precedence of flags, variables and the file.

use super::*;
use std::time::Duration;
use wallaby_train::DeviceKind;

const NODE: &str = r#"[cluster]
secret_file = "cluster.secret"
seeds = ["127.0.0.1:7701", "127.0.0.1:7702"]
voters = 3
replicas = 2

[node]
name = "node1"
data = "data/node1"
listen = "127.0.0.1:7701"
slots = 1
"#;

fn node(text: &str, overrides: &ConfigOverrides) -> Result<NodeConfig, String> {
    let host = Some("here".to_owned());
    NodeConfig::parse(text, "etc/node.toml", overrides, host)
        .map_err(|diagnostics| diagnostics.to_string())
}

/// Each case is a line of the file, its replacement, and the expected message.
fn assert_messages(cases: &[(&str, &str, &str)]) {
    for (old, new, expected) in cases {
        assert!(NODE.contains(old), "{old}");
        let message = node(&NODE.replacen(old, new, 1), &ConfigOverrides::none()).unwrap_err();
        assert_eq!(message, format!("etc/node.toml:{expected}"), "{new}");
    }
}

#[test]
fn preempt_all_is_accepted_and_changes_nothing() {
    let parse = |text: &str| format!("{:?}", node(text, &ConfigOverrides::none()).unwrap());
    assert_eq!(parse(&NODE.replacen("[cluster]", "[cluster]\npreempt_all = true", 1)), parse(NODE));
}

#[test]
fn valid_file_resolves_paths_and_addresses() {
    let config = node(NODE, &ConfigOverrides::none()).unwrap();
    assert_eq!(config.cluster.secret_file, Path::new("etc/cluster.secret"));
    assert_eq!(config.cluster.seeds, ["127.0.0.1:7701", "127.0.0.1:7702"]);
    assert_eq!((config.voters, config.replace_after), (3, Duration::from_secs(10)));
    assert_eq!((config.replicas, config.slots, config.device), (2, Some(1), Some(DeviceKind::Cpu)));
    assert_eq!(config.data, Path::new("etc/data/node1"));
    assert_eq!(
        (config.listen.as_str(), config.advertise.as_str()),
        ("127.0.0.1:7701", "127.0.0.1:7701")
    );
}

#[test]
fn optional_keys_have_defaults() {
    let text = NODE.replace("replicas = 2\n", "").replace("name = \"node1\"\n", "");
    let config = node(&text.replace("slots = 1\n", ""), &ConfigOverrides::none()).unwrap();
    assert_eq!((config.name.as_str(), config.replicas, config.slots), ("here", 2, None));
    let cluster = ClusterConfig::parse(NODE, "etc/node.toml", &ConfigOverrides::none()).unwrap();
    assert_eq!(cluster, config.cluster);
    let minimal = "[cluster]\nsecret_file = \"/s\"\nseeds = [\"a:1\"]\n";
    let cluster = ClusterConfig::parse(minimal, "etc/node.toml", &ConfigOverrides::none()).unwrap();
    assert_eq!(cluster.secret_file, Path::new("/s"));
}

#[test]
fn many_nodes_share_a_configuration_by_the_numbers_of_their_folders() {
    let named = NODE.replace("name = \"node1\"", "name = \"node{n}\"");
    let message = node(&named, &ConfigOverrides::none()).unwrap_err();
    assert!(message.contains("node.name = \"node{n}\": expected a name"), "{message}");
    let config = node(&named.replace("data/node1", "data/{n}"), &ConfigOverrides::none()).unwrap();
    assert_eq!(
        (config.data.as_path(), config.name.as_str()),
        (Path::new("etc/data/{n}"), "node{n}")
    );
}

#[test]
fn every_error_names_its_line_value_and_expectation() {
    let seeds = "seeds = [\"127.0.0.1:7701\", \"127.0.0.1:7702\"]";
    let voters = "voters = 3";
    let listen = "listen = \"127.0.0.1:7701\"";
    let address = "expected an address, host:port, for example 127.0.0.1:7701";
    assert_messages(&[
        (
            seeds,
            "seds = [\"a:1\"]",
            "1: cluster.seeds: missing, expected a list of addresses of nodes, for example \
             [\"127.0.0.1:7701\"]\netc/node.toml:3: cluster.seds = [\"a:1\"]: unknown key; did you mean `seeds`?",
        ),
        (
            seeds,
            "seeds = \"a:1\"",
            "3: cluster.seeds = \"a:1\": expected a list of addresses of nodes, for example [\"127.0.0.1:7701\"]",
        ),
        (seeds, "seeds = []", "3: cluster.seeds = []: expected 1 to 64 addresses of nodes"),
        (seeds, "seeds = [\"a\"]", &format!("3: cluster.seeds = \"a\": {address}")),
        (seeds, "seeds = [7701]", &format!("3: cluster.seeds = 7701: {address}")),
        (
            seeds,
            "seeds = [\"0.0.0.0:1\"]",
            "3: cluster.seeds = \"0.0.0.0:1\": means every address, expected one that others can dial",
        ),
        (voters, "voters = 4", "4: cluster.voters = 4: expected 1, 3, 5 or 7"),
        (
            voters,
            "voters = [\"a\", \"b\"]",
            "4: cluster.voters = [\"a\", \"b\"]: expected 1, 3, 5 or 7",
        ),
        (
            "replicas = 2",
            "replicas = 0",
            "5: cluster.replicas = 0: expected an integer from 1 to 16",
        ),
        (
            "replicas = 2",
            "replicas = \"two\"",
            "5: cluster.replicas = \"two\": expected an integer from 1 to 16",
        ),
        (
            "replicas = 2",
            "slots = 2",
            "5: cluster.slots = 2: unknown key; did you mean `node.slots`?",
        ),
        (
            "name = \"node1\"",
            "name = \"\"",
            "8: node.name = \"\": expected a name of at most 64 letters, digits, -, _ and .",
        ),
        (
            "data = \"data/node1\"",
            "",
            "7: node.data: missing, expected a folder for what the node stores",
        ),
        (listen, "listen = \"7701\"", &format!("10: node.listen = \"7701\": {address}")),
        (
            listen,
            "listen = \"0.0.0.0:7701\"",
            "7: node.advertise: missing, expected the address under which others reach this node, \
             since node.listen = \"0.0.0.0:7701\" means every address",
        ),
        (
            "slots = 1",
            "device = \"gpu\"",
            "11: node.device = \"gpu\": expected one of auto, cpu, wgpu, cuda; did you mean \"wgpu\"?",
        ),
    ]);
}

#[test]
fn advertised_port_alone_uses_the_hostname() {
    let text = NODE.replace("[node]", "[node]\nadvertise = \":7701\"");
    let text = text.replace("listen = \"127.0.0.1:7701\"", "listen = \"0.0.0.0:7701\"");
    let parse = |host: Option<&str>| {
        NodeConfig::parse(&text, "etc/node.toml", &ConfigOverrides::none(), host.map(str::to_owned))
    };
    assert_eq!(parse(Some("3f2a")).unwrap().advertise, "3f2a:7701");
    for unusable in [None, Some("no host")] {
        let diagnostics = parse(unusable).unwrap_err().to_string();
        assert!(
            diagnostics.contains("node.advertise = \":7701\": expected an address"),
            "{diagnostics}"
        );
    }
}

#[test]
fn dashboard_url_defaults_to_the_advertised_host() {
    let dashboard_url = |more: &str| {
        let advertise = "advertise = \"10.0.0.1:7701\"\nslots = 1";
        let text = NODE.replace("slots = 1", &format!("{advertise}\n{more}"));
        node(&text, &ConfigOverrides::none()).map(|config| config.web_advertise)
    };
    let url = |address: &str| Ok(Some(address.to_owned()));
    assert_eq!(dashboard_url(""), Ok(None));
    assert_eq!(dashboard_url("web = \"0.0.0.0:7780\""), url("http://10.0.0.1:7780"));
    let elsewhere = |address: &str| {
        dashboard_url(&format!("web = \"0.0.0.0:7780\"\nweb_advertise = \"{address}\""))
    };
    assert_eq!(elsewhere("a.example:80-95"), url("http://a.example:80-95"));
    assert_eq!(elsewhere("127.0.0.1:0"), Ok(None), "port 0 is not known in advance");
    let wrong = elsewhere("a/b:80").unwrap_err();
    assert!(wrong.contains("expected host:port or host:from-to"), "{wrong}");
}

#[test]
fn misspelt_section_is_reported_with_its_missing_keys() {
    let message = node(&NODE.replace("[node]", "[nodes]"), &ConfigOverrides::none()).unwrap_err();
    let last = message.lines().last().unwrap();
    assert!(last.starts_with("etc/node.toml:7: nodes = { "), "{message}");
    let guess = "unknown key; did you mean `node`?";
    assert!(last.ends_with(guess), "{message}");
    assert!(
        message.starts_with("etc/node.toml: node.data: missing, expected a folder"),
        "{message}"
    );
}

#[test]
fn syntax_error_names_its_line() {
    let message =
        node(&NODE.replace("slots = 1", "slots = "), &ConfigOverrides::none()).unwrap_err();
    assert!(message.starts_with("etc/node.toml:11: "), "{message}");
}

#[test]
fn a_flag_beats_a_variable_and_a_variable_beats_the_file() {
    let variable = |name: &str| match name {
        "WALLABY_NODE_SLOTS" => Some("3".to_owned()),
        "WALLABY_NODE_NAME" => Some("of-variable".to_owned()),
        "WALLABY_NODE_DATA" => Some("elsewhere".to_owned()),
        "WALLABY_NODE_LISTEN" => Some(String::new()),
        "WALLABY_CLUSTER_SEEDS" => Some("a:1, b:2".to_owned()),
        _ => None,
    };
    let settings = ConfigFlags([("slots", "4".to_owned())].into());
    let config = node(NODE, &ConfigOverrides::new(&settings, variable)).unwrap();
    assert_eq!((config.slots, config.name.as_str()), (Some(4), "of-variable"));
    assert_eq!(config.data, Path::new("elsewhere"));
    assert_eq!(config.listen, "127.0.0.1:7701");
    assert_eq!(config.cluster.seeds, ["a:1", "b:2"]);
}

#[test]
fn errors_name_the_flag_or_variable() {
    let variable = |name: &str| (name == "WALLABY_NODE_SLOTS").then(|| "many".to_owned());
    let settings = ConfigFlags([("listen", "nowhere".to_owned())].into());
    assert_eq!(
        node(NODE, &ConfigOverrides::new(&settings, variable)).unwrap_err(),
        "--listen: node.listen = \"nowhere\": expected an address, host:port, for example \
         127.0.0.1:7701\nWALLABY_NODE_SLOTS: node.slots = \"many\": expected an integer from 0 \
         to 1024"
    );
}

#[test]
fn every_setting_can_be_given_without_a_file() {
    let all = |name: &str| {
        Some(match name {
            "WALLABY_CLUSTER_SECRET_FILE" => "/run/secrets/wallaby".to_owned(),
            "WALLABY_CLUSTER_SEEDS" => "a:1".to_owned(),
            "WALLABY_NODE_DATA" => "/data".to_owned(),
            "WALLABY_NODE_LISTEN" => "0.0.0.0:1".to_owned(),
            "WALLABY_NODE_ADVERTISE" => "a:1".to_owned(),
            _ => return None,
        })
    };
    let overrides = ConfigOverrides::new(&ConfigFlags::default(), all);
    let config = NodeConfig::parse("", NO_FILE, &overrides, Some("a".to_owned())).unwrap();
    assert_eq!((config.listen.as_str(), config.advertise.as_str()), ("0.0.0.0:1", "a:1"));
    assert_eq!(config.cluster.secret_file, Path::new("/run/secrets/wallaby"));
    assert_eq!(ClusterConfig::from_variables(&overrides).unwrap(), Some(config.cluster));
    assert_eq!(ClusterConfig::from_variables(&ConfigOverrides::none()).unwrap(), None);
    let errors =
        NodeConfig::parse("", NO_FILE, &ConfigOverrides::none(), None).unwrap_err().to_string();
    assert_eq!(errors.lines().count(), 5, "{errors}");
    assert!(
        errors.starts_with("configuration: cluster.secret_file: missing, expected "),
        "{errors}"
    );
}

#[test]
fn a_list_of_voters_means_its_length() {
    let file = NODE.replace("voters = 3", "voters = ['a', 'b', 'c', 'd', 'e']");
    assert_eq!(node(&file, &ConfigOverrides::none()).unwrap().voters, 5);
    for (names, count) in [("node1", 1), ("a,b,c", 3)] {
        let flag = ConfigFlags([("voters", names.to_owned())].into());
        assert_eq!(node(&file, &ConfigOverrides::new(&flag, |_| None)).unwrap().voters, count);
    }
}
