//! Chooses the proxy for a URL from `http_proxy`, `https_proxy`, `all_proxy` and `no_proxy`.

use std::net::IpAddr;
use ureq::Proxy;
use ureq::http::Uri;

pub(crate) fn for_url(
    url: &Uri,
    environment: impl Fn(&str) -> Option<String>,
) -> Result<Option<Proxy>, ureq::Error> {
    let variable = |prefix: &str| {
        let name = format!("{prefix}_proxy");
        [name.to_uppercase(), name]
            .iter()
            .rev()
            .filter_map(|name| environment(name))
            .find(|value| !value.is_empty())
    };
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']).to_ascii_lowercase();
    let is_local =
        host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback());
    let exceptions = variable("no").unwrap_or_default().to_ascii_lowercase();
    if is_local || exceptions.split([',', ' ']).any(|entry| covers(entry, &host, url.port_u16())) {
        return Ok(None);
    }
    let proxy = url.scheme_str().and_then(variable).or_else(|| variable("all"));
    proxy.map(|address| Proxy::new(&address)).transpose()
}

/// Whether an entry of `no_proxy` is the host, one of its domains, or a network that holds it.
fn covers(entry: &str, host: &str, port: Option<u16>) -> bool {
    if let Some((network, bits)) = entry.split_once('/') {
        return match (network.parse(), host.parse(), bits.parse::<u32>()) {
            (Ok(IpAddr::V4(network)), Ok(IpAddr::V4(host)), Ok(bits)) => {
                (network.to_bits() ^ host.to_bits()).leading_zeros() >= bits
            }
            _ => false,
        };
    }
    let entry = port.and_then(|port| entry.strip_suffix(&format!(":{port}"))).unwrap_or(entry);
    let domain = entry.trim_start_matches(['*', '.']);
    entry.strip_suffix('*').is_some_and(|prefix| host.starts_with(prefix))
        || !domain.is_empty()
            && host.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(url: &str, variables: &[(&str, &str)]) -> Option<String> {
        let environment = |name: &str| {
            variables
                .iter()
                .find(|variable| variable.0 == name)
                .map(|variable| variable.1.to_owned())
        };
        for_url(&url.parse().unwrap(), environment).unwrap().map(|proxy| proxy.host().to_owned())
    }

    #[test]
    fn each_scheme_has_its_own_proxy() {
        let secure = ("https_proxy", "http://secure.test:1");
        assert_eq!(chosen("http://a.test/", &[secure]), None);
        assert_eq!(chosen("https://a.test/", &[secure]).unwrap(), "secure.test");
        let both = [secure, ("ALL_PROXY", "all.test:1")];
        assert_eq!(chosen("https://a.test/", &both).unwrap(), "secure.test");
        assert_eq!(chosen("http://a.test/", &both).unwrap(), "all.test");
    }

    #[test]
    fn exceptions_and_loopback_are_reached_directly() {
        let variables = [("all_proxy", "p.test:1"), ("NO_PROXY", "a.test, b.test:81,192.0.2.0/24")];
        for host in ["a.test", "x.A.test", "b.test:81", "192.0.2.7", "localhost", "[::1]:5"] {
            assert_eq!(chosen(&format!("http://{host}/"), &variables), None, "{host}");
        }
        for host in ["aa.test", "b.test:82", "192.0.3.7"] {
            assert!(chosen(&format!("http://{host}/"), &variables).is_some(), "{host}");
        }
    }
}
