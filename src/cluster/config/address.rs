//! Validates `host:port` addresses in the configuration. Never resolves a name.

use super::SEEDS_MAX;
use crate::study_file::field::Field;
use crate::study_file::sink::DiagnosticSink;
use crate::study_file::tree::NodeValue;
use std::net::SocketAddr;

/// Describes an address in error messages.
pub(super) const EXPECTED: &str = "an address, host:port, for example 127.0.0.1:7701";

/// Describes the seeds in error messages.
pub(super) const SEEDS: &str = "a list of addresses of nodes, for example [\"127.0.0.1:7701\"]";

/// An address to listen on.
pub(super) fn parse(field: &Field<'_>, report: &mut DiagnosticSink) -> Option<String> {
    let text = field.text(EXPECTED, report)?;
    if !is_address(text) {
        field.reject(format!("expected {EXPECTED}"), report);
        return None;
    }
    Some(text.to_owned())
}

/// An address to connect to, which must not be a wildcard.
pub(super) fn parse_dialable(field: &Field<'_>, report: &mut DiagnosticSink) -> Option<String> {
    let address = parse(field, report)?;
    if is_unspecified(&address) {
        field.reject("means every address, expected one that others can dial", report);
        return None;
    }
    Some(address)
}

/// A node's advertised address. A bare `:port` uses `host`, this machine's hostname, so that many
/// containers can share one setting.
pub(super) fn advertised(
    field: &Field<'_>,
    host: Option<&str>,
    report: &mut DiagnosticSink,
) -> Option<String> {
    let text = field.text(EXPECTED, report)?;
    let full = host.filter(|_| text.starts_with(':')).map(|host| format!("{host}{text}"));
    match full.filter(|full| is_address(full)) {
        Some(full) => Some(full),
        None => parse_dialable(field, report),
    }
}

pub(super) fn seeds(field: &Field<'_>, report: &mut DiagnosticSink) -> Option<Vec<String>> {
    match &field.node.content {
        NodeValue::List(items) if (1..=SEEDS_MAX).contains(&items.len()) => {
            items.iter().map(|item| parse_dialable(&field.item(item), report)).collect()
        }
        NodeValue::List(_) => {
            field.reject(format!("expected 1 to {SEEDS_MAX} addresses of nodes"), report);
            None
        }
        _ => {
            field.reject(format!("expected {SEEDS}"), report);
            None
        }
    }
}

/// Whether it is a wildcard address, such as `0.0.0.0`.
pub(super) fn is_unspecified(address: &str) -> bool {
    address.parse().is_ok_and(|address: SocketAddr| address.ip().is_unspecified())
}

/// Whether only this machine can reach the address.
pub(super) fn is_loopback(address: &str) -> bool {
    address.starts_with("localhost:")
        || address.parse().is_ok_and(|address: SocketAddr| address.ip().is_loopback())
}

fn is_address(text: &str) -> bool {
    let Some((host, port)) = text.rsplit_once(':') else { return false };
    // Only a bracketed IPv6 address may contain colons.
    let usable = if host.starts_with('[') || host.contains(':') {
        text.parse::<SocketAddr>().is_ok()
    } else {
        !host.is_empty()
            && host
                .chars()
                .all(|character| character.is_ascii_alphanumeric() || "-._".contains(character))
    };
    usable && port.parse::<u16>().is_ok_and(|number| number > 0 && number.to_string() == port)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_needs_a_valid_host_and_port() {
        for good in ["127.0.0.1:7701", "node1:1", "a.b-c.example:65535", "[::1]:7701", "my_host:9"]
        {
            assert!(is_address(good), "{good}");
        }
        for bad in
            ["", "7701", ":7701", "host:", "host:0", "host:65536", "host:+1", "host:07", "::1:7701"]
        {
            assert!(!is_address(bad), "{bad}");
        }
        assert!(is_unspecified("0.0.0.0:1") && is_unspecified("[::]:1"));
        assert!(!is_unspecified("127.0.0.1:1") && !is_unspecified("host:1"));
    }
}
