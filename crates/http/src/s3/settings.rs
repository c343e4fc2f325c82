//! Credentials, region and endpoint, found in the order of the AWS CLI. A source that is configured
//! and fails is an error: going on would make requests anonymous, or send them to another store.

use super::platform;
use futures_executor::block_on;
use reqsign_aws_v4::{
    AssumeRoleWithWebIdentityCredentialProvider, Credential, DefaultCredentialProvider,
    ECSCredentialProvider, IMDSv2CredentialProvider, ProcessCredentialProvider, SharedConfig,
};
use reqsign_core::{Context, ProvideCredential, SigningCredential};
use std::io;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// How long credentials, or their absence, are cached.
const CREDENTIALS_REUSE: Duration = Duration::from_secs(60);

static CREDENTIALS: Mutex<Option<(Instant, Option<Credential>)>> = Mutex::new(None);

/// Where requests go, and who signs them.
#[derive(Debug, Clone)]
pub(super) struct Settings {
    pub(super) region: String,
    /// The URL of another store than AWS.
    pub(super) endpoint: Option<String>,
    /// `None` for anonymous requests.
    pub(super) credential: Option<Credential>,
}

impl Settings {
    pub(super) fn load() -> io::Result<Self> {
        let context = platform::context();
        let (region, endpoint) = location(&context)?;
        let mut cached = CREDENTIALS.lock().unwrap_or_else(PoisonError::into_inner);
        let is_fresh = |(at, found): &(Instant, Option<Credential>)| {
            at.elapsed() < CREDENTIALS_REUSE
                && found.as_ref().is_none_or(SigningCredential::is_valid)
        };
        if !cached.as_ref().is_some_and(is_fresh) {
            let found = credential(&context)?;
            *cached = Some((Instant::now(), found));
        }
        let credential = cached.as_ref().and_then(|(_, found)| found.clone());
        Ok(Self { region, endpoint, credential })
    }
}

fn variable(context: &Context, name: &str) -> Option<String> {
    context.env_var(name).filter(|value| !value.is_empty())
}

/// A missing file is empty.
fn read_file(context: &Context, path_variable: &str, default: &str) -> String {
    let path = variable(context, path_variable).unwrap_or_else(|| default.to_owned());
    let text = context.expand_home_dir(&path).and_then(|path| std::fs::read_to_string(path).ok());
    text.unwrap_or_default()
}

/// The lines of a section, if the file has it.
fn section<'a>(file: &'a str, name: &str) -> Option<impl Iterator<Item = &'a str> + use<'a>> {
    let mut lines = file.lines();
    lines.find(|line| {
        let header = line.trim().strip_prefix('[').and_then(|rest| rest.split_once(']'));
        header.is_some_and(|(header, _)| header.split_whitespace().eq(name.split_whitespace()))
    })?;
    Some(lines.take_while(|line| !line.trim().starts_with('[')))
}

/// The `endpoint_url` that is nested under `s3 =`.
fn s3_endpoint<'a>(services: impl Iterator<Item = &'a str>) -> Option<String> {
    let mut service: Option<(usize, &str)> = None;
    for line in services.filter(|line| !line.trim().starts_with(['#', ';'])) {
        let Some((key, value)) = line.split_once('=') else { continue };
        let indent = line.len() - line.trim_start().len();
        match service.filter(|(outer, _)| indent > *outer) {
            Some((_, "s3")) if key.trim() == "endpoint_url" => {
                return Some(value.trim().to_owned());
            }
            Some(_) => {}
            None => service = Some((indent, key.trim())),
        }
    }
    None
}

/// The region and the endpoint.
fn location(context: &Context) -> io::Result<(String, Option<String>)> {
    let profile = block_on(SharedConfig::new().load(context)).map_err(io::Error::other)?;
    let config = read_file(context, "AWS_CONFIG_FILE", "~/.aws/config");
    if let Some(name) = variable(context, "AWS_PROFILE") {
        let credentials = read_file(context, "AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials");
        let exists = section(&config, &format!("profile {name}")).is_some()
            || section(&credentials, &name).is_some()
            || name == "default" && section(&config, &name).is_some();
        if !exists {
            return Err(io::Error::other(format!(
                "AWS_PROFILE is {name:?}, which is in neither the AWS config nor the credentials file"
            )));
        }
    }
    let setting = |key: &str| profile.get(key).filter(|value| !value.is_empty()).map(str::to_owned);
    let region = variable(context, "AWS_REGION")
        .or_else(|| variable(context, "AWS_DEFAULT_REGION"))
        .or_else(|| setting("region"))
        .unwrap_or_else(|| "us-east-1".to_owned());
    let ignores = variable(context, "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS")
        .or_else(|| setting("ignore_configured_endpoint_urls"));
    if ignores.is_some_and(|value| value.eq_ignore_ascii_case("true")) {
        return Ok((region, None));
    }
    let of_service = |name: String| match section(&config, &format!("services {name}")) {
        Some(lines) => Ok(s3_endpoint(lines)),
        None => Err(io::Error::other(format!(
            "the AWS profile has `services = {name}`, but the config file has no [services {name}]"
        ))),
    };
    let endpoint = match ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"].map(|it| variable(context, it))
    {
        [Some(url), _] | [_, Some(url)] => Some(url),
        _ => setting("services").map_or(Ok(None), of_service)?.or_else(|| setting("endpoint_url")),
    };
    Ok((region, endpoint))
}

/// The library's own chain skips the last four sources when they fail, so they are asked here.
fn credential(context: &Context) -> io::Result<Option<Credential>> {
    let has_key = |name| variable(context, name).is_some();
    if has_key("AWS_ACCESS_KEY_ID") && !has_key("AWS_SECRET_ACCESS_KEY") {
        return Err(io::Error::other("AWS_ACCESS_KEY_ID is set, but AWS_SECRET_ACCESS_KEY is not"));
    }
    let configured = DefaultCredentialProvider::builder().no_web_identity().no_process().no_ecs();
    let sources: [&dyn Fn() -> io::Result<Option<Credential>>; 3] = [
        &|| ask(context, "web identity", AssumeRoleWithWebIdentityCredentialProvider::new()),
        &|| ask(context, "credential_process", ProcessCredentialProvider::new()),
        &|| ask(context, "the container's service", ECSCredentialProvider::new()),
    ];
    let mut found = ask(context, "the profile", configured.no_imds().build())?;
    for source in sources {
        if found.is_none() {
            found = source()?;
        }
    }
    // Outside EC2 the metadata service does not answer, which is no error.
    Ok(found.or_else(|| ask(context, "EC2", IMDSv2CredentialProvider::new()).ok().flatten()))
}

fn ask(
    context: &Context,
    source: &str,
    provider: impl ProvideCredential<Credential = Credential>,
) -> io::Result<Option<Credential>> {
    block_on(provider.provide_credential(context))
        .map_err(|error| io::Error::other(format!("AWS credentials from {source}: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use reqsign_core::StaticEnv;

    fn with_config<T>(text: &str, variables: &[(&str, &str)], read: fn(&Context) -> T) -> T {
        let home = tempfile::tempdir().unwrap();
        std::fs::create_dir(home.path().join(".aws")).unwrap();
        std::fs::write(home.path().join(".aws/config"), text).unwrap();
        let all = variables.iter().chain(&[("AWS_EC2_METADATA_DISABLED", "true")]);
        let envs = all.map(|(name, value)| (name.to_string(), value.to_string())).collect();
        read(&platform::context().with_env(StaticEnv { home_dir: Some(home.path().into()), envs }))
    }

    const CONFIG: &str = "[default]\nendpoint_url = http://all\n[profile own]\nregion = eu-west-1\n\
        endpoint_url = http://all\nservices = local\n[services local]\nsts =\n  endpoint_url = http://sts\n\
        s3 =\n  endpoint_url = http://s3\n";

    #[test]
    fn the_most_specific_endpoint_wins() {
        let endpoint = |variables| with_config(CONFIG, variables, location).unwrap().1;
        assert_eq!(endpoint(&[]).unwrap(), "http://all");
        assert_eq!(endpoint(&[("AWS_PROFILE", "own")]).unwrap(), "http://s3");
        let both = [("AWS_PROFILE", "own"), ("AWS_ENDPOINT_URL", "http://variable")];
        assert_eq!(endpoint(&both).unwrap(), "http://variable");
        assert_eq!(endpoint(&[("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "true")]), None);
    }

    #[test]
    fn a_missing_profile_or_services_section_is_an_error() {
        let error = with_config(CONFIG, &[("AWS_PROFILE", "onw")], location).unwrap_err();
        assert!(error.to_string().contains("AWS_PROFILE is \"onw\""), "{error}");
        let error = with_config("[default]\nservices = gone\n", &[], location).unwrap_err();
        assert!(error.to_string().contains("no [services gone]"), "{error}");
    }

    #[test]
    fn a_failing_source_of_credentials_is_an_error() {
        assert!(with_config("", &[], credential).unwrap().is_none());
        let process = "[default]\ncredential_process = false\n";
        let error = with_config(process, &[], credential).unwrap_err();
        assert!(error.to_string().contains("from credential_process"), "{error}");
        let identity = [("AWS_ROLE_ARN", "arn"), ("AWS_WEB_IDENTITY_TOKEN_FILE", "/missing")];
        let error = with_config("", &identity, credential).unwrap_err();
        assert!(error.to_string().contains("from web identity"), "{error}");
        assert!(with_config("", &[("AWS_ACCESS_KEY_ID", "a")], credential).is_err());
    }
}
