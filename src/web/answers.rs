//! Runs the command that answers a call, and gives back what it said.

use super::call::{Answer, Call};
use super::field::Kind;
use super::files::FOLDER;
use super::guard::Visitor;
use super::problem::{Problem, without_name};
use super::written::{OUT, Place, REMARKS};
use super::{Named, Site};
use crate::anew::this_program;
use crate::cli::{Question, json_of};
use crate::error::Error;
use axum::body::to_bytes;
use axum::extract::{Query, RawPathParams, Request};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Json, Response};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Map, Value};
use std::io::{BufRead, BufReader, Read, Seek, Write};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use wallaby_core::cluster::user::Rights;
use wallaby_data::UPLOADS;

/// The variable that names the folder or the file of a cluster.
pub(crate) const CLUSTER: &str = "WALLABY_CLUSTER";

/// How long somebody waits for others who ask.
const PATIENCE: Duration = Duration::from_secs(30);

/// The longest body that is read.
const BODY_BYTES_MAX: usize = 64 << 20;

/// The answer of the command.
pub(super) async fn answer(
    call: &'static Call,
    site: Site,
    given: RawPathParams,
    request: Request,
) -> Result<Response, Problem> {
    if site.is_node && call.is_of_runs() {
        let words = "a node does not do this for others, only `wallaby ui` and the command line do";
        return Err(Problem::new(StatusCode::FORBIDDEN, words.to_owned()));
    }
    let visitor = request.extensions().get::<Visitor>().cloned();
    let visitor = visitor.ok_or_else(|| failed("nobody has asked"))?;
    if visitor.rights < call.rights() {
        let words =
            format!("expected a user with the role {}, not {}", call.rights(), visitor.rights);
        return Err(Problem::new(StatusCode::FORBIDDEN, words));
    }
    let (arguments, study) = arguments(call, &site, &given)?;
    let fields = fields(call, request).await?;
    let (arguments, input) = with_fields(call, arguments, &fields)?;
    let out = study.as_ref().map(|study| study.text.clone());
    let question = study.clone().and_then(|study| Some((study, Question::of(&arguments)?)));
    let is_list = arguments[0] == "list";
    if is_list || question.is_some() {
        let work = move || match question {
            Some((study, question)) => site.memory.answer(&site, &study, &question),
            None => list(&site, fields.get("all") == Some(&Value::Bool(true))),
        };
        let answer = tokio::task::spawn_blocking(work).await.map_err(failed)?;
        return answer
            .map(|text| {
                ([if matches!(call.answer, Answer::Text) { PLAIN } else { JSON }], text)
                    .into_response()
            })
            .map_err(|error| Problem::of_error(&error));
    }
    if let Some(study) = &study {
        site.find(study).await?;
    }
    // Others who read their archives slowly keep nobody from a backup.
    let is_archive = matches!(call.answer, Answer::Written) && call.rights() < Rights::Admin;
    let permits = if is_archive { &site.archives } else { &site.permits };
    let permit = tokio::time::timeout(PATIENCE, Arc::clone(permits).acquire_owned()).await;
    let Ok(Ok(permit)) = permit else {
        let words = "server busy: too many concurrent requests; retry later".to_owned();
        return Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, words));
    };
    let work = move || match call.answer {
        Answer::Written => {
            let place = Place::new(&site.runs, out.as_deref(), permit);
            let place = place.map_err(|error| Problem::of_error(&error))?;
            let path = place.path.display().to_string();
            let argument = |it: String| if it == OUT { path.clone() } else { it };
            let arguments: Vec<String> = arguments.into_iter().map(argument).collect();
            let remarks = run(call.answer, &site, &visitor, &arguments, &input)?;
            Ok((remarks.headers().clone(), place.send()).into_response())
        }
        _ => {
            // Whoever has asked may be gone before the command is.
            let _permit = permit;
            run(call.answer, &site, &visitor, &arguments, &input)
        }
    };
    tokio::task::spawn_blocking(work).await.unwrap_or_else(|error| Err(failed(error)))
}

fn wrong(words: impl ToString) -> Problem {
    Problem::new(StatusCode::BAD_REQUEST, words.to_string())
}

fn failed(error: impl ToString) -> Problem {
    Problem::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string())
}

/// Reads what is likely to be looked at first.
pub(super) fn look_ahead(site: &Site) {
    // Whoever asks is told what is wrong.
    let _ = list(site, false);
}

/// The studies, those of the cluster as far as it answers.
fn list(site: &Site, is_all: bool) -> Result<String, Error> {
    let runs = if site.is_node { Vec::new() } else { site.memory.overviews(&site.runs, is_all)? };
    let mut studies = match &site.cluster {
        Some(cluster) => match Handle::current().block_on(cluster.client.studies()) {
            // Here there may be runs all the same.
            Err(_) if !site.is_node => Vec::new(),
            studies => studies?,
        },
        None => Vec::new(),
    };
    // Whoever sees the list is likely to open one of the newest.
    let here = runs.iter().filter_map(|run| {
        Some((run.progress.as_ref()?.began.0, run.folder.path().display().to_string(), false))
    });
    let there = studies.iter().map(|study| (study.created_at, study.name.clone(), true));
    let mut newest: Vec<_> = here.chain(there).collect();
    newest.sort_unstable_by(|one, other| other.cmp(one));
    let newest = newest.into_iter().take(EXPECTED);
    site.memory.expect(site, newest.map(|(_, text, is_remote)| Named { text, is_remote }));
    studies.retain(|study| is_all || !study.label.archived);
    Ok(json_of(&runs, &studies))
}

/// The command, with what the address names, and the study among that.
fn arguments(
    call: &Call,
    site: &Site,
    given: &RawPathParams,
) -> Result<(Vec<String>, Option<Named>), Problem> {
    if site.cluster.is_none() && call.is_of_cluster() {
        let words = "there is no cluster here: `wallaby ui --cluster PATH` shows one";
        return Err(Problem::not_found(words.to_owned()));
    }
    let study = given.iter().find(|(key, _)| *key == "study").map(|(_, text)| site.study(text));
    let study = study.transpose()?;
    let is_remote = study.as_ref().map_or(site.cluster.is_some(), |study| study.is_remote);
    if let Some(study) = study.as_ref().filter(|_| !is_remote && call.is_of_cluster()) {
        let words = format!("{}: expected a study of the cluster", study.text);
        return Err(Problem::not_found(words));
    }
    let is_other = is_remote && !call.in_cluster.is_empty();
    let command = if is_other { call.in_cluster } else { call.command };
    let value = |name: &str| {
        let text = given.iter().find(|(key, _)| *key == name).map_or("", |(_, text)| text);
        match name {
            "runs" => Ok(site.runs.display().to_string()),
            "study" => Ok(study.as_ref().map_or_else(String::new, |study| study.text.clone())),
            "out" => Ok(OUT.to_owned()),
            "node" | "user" if !text.starts_with('-') && !text.contains('\0') => {
                Ok(text.to_owned())
            }
            "node" | "user" => Err(Problem::not_found(format!("there is no {name} {text:?}"))),
            _ => match text.parse::<u32>() {
                Ok(number) => Ok(number.to_string()),
                Err(_) => Err(Problem::not_found(format!("{name} {text:?}: expected a number"))),
            },
        }
    };
    let part = |part: &str| match part.strip_prefix('{').and_then(|name| name.strip_suffix('}')) {
        Some(name) => value(name),
        None => Ok(part.to_owned()),
    };
    let mut arguments: Vec<String> = command.split(' ').map(part).collect::<Result<_, _>>()?;
    let path = site.cluster.iter().flat_map(|it| &it.variables).find(|it| it.0 == CLUSTER);
    if let Some((_, path)) = path.filter(|_| study.as_ref().is_some_and(|it| it.is_remote)) {
        arguments.push(format!("--cluster={path}"));
    }
    Ok((arguments, study))
}

/// What the address or the body asks for, of what the call knows.
async fn fields(call: &Call, request: Request) -> Result<Map<String, Value>, Problem> {
    let (parts, body) = request.into_parts();
    let field = |name: &str| call.fields.iter().find(|field| field.name == name);
    let given: Map<String, Value> = if call.is_question {
        let query = Query::<Vec<(String, String)>>::try_from_uri(&parts.uri).map_err(wrong)?;
        let mut given = Map::new();
        for (name, text) in query.0 {
            let value = field(&name).map(|field| field.value_of(text)).unwrap_or_default();
            if given.insert(name.clone(), value).is_some() {
                return Err(wrong(format!("{name:?}: expected once")));
            }
        }
        given
    } else {
        let too_large = |_| {
            let words = format!("the body: expected at most {} MB", BODY_BYTES_MAX >> 20);
            Problem::new(StatusCode::PAYLOAD_TOO_LARGE, words)
        };
        let body = to_bytes(body, BODY_BYTES_MAX).await.map_err(too_large)?;
        let expected = |error| wrong(format!("the body: {error}, expected a JSON object"));
        if body.is_empty() {
            Map::new()
        } else {
            serde_json::from_slice(&body).map_err(expected)?
        }
    };
    let names: Vec<&str> = call.fields.iter().map(|field| field.name).collect();
    let mistakes = given.iter().filter_map(|(name, value)| match field(name) {
        Some(field) => field.mistake(value),
        None if names.is_empty() => Some(format!("{name:?}: expected nothing")),
        None => Some(format!("{name:?}: expected {}", names.join(", "))),
    });
    let missing = call.fields.iter().filter(|it| it.is_needed() && !given.contains_key(it.name));
    let mistakes: Vec<String> =
        mistakes.chain(missing.map(|it| format!("{}: missing", it.name))).collect();
    if mistakes.is_empty() { Ok(given) } else { Err(wrong(mistakes.join("\n"))) }
}

/// The command with its flags, and what it reads.
fn with_fields(
    call: &Call,
    mut arguments: Vec<String>,
    given: &Map<String, Value>,
) -> Result<(Vec<String>, String), Problem> {
    let mut input = None;
    for field in call.fields {
        let flag = format!("--{}", field.name.replace('_', "-"));
        match (field.kind, given.get(field.name)) {
            (_, None) | (Kind::Switch, Some(Value::Bool(false))) => {}
            (Kind::Switch, _) => arguments.push(flag),
            (Kind::Input, Some(Value::String(text))) => input = Some(text.clone()),
            (Kind::Config, Some(Value::Object(config))) => {
                arguments.push("--".to_owned());
                arguments.extend(config.iter().map(|(name, value)| format!("{name}={value}")));
            }
            (_, Some(Value::String(text))) => arguments.push(format!("{flag}={text}")),
            (_, Some(value)) => arguments.push(format!("{flag}={value}")),
        }
    }
    match arguments.iter().any(|argument| argument.contains('\0')) {
        true => Err(wrong("a zero byte, expected text")),
        false => Ok((arguments, input.unwrap_or_default())),
    }
}

/// Runs the command of this program, on a thread that may wait.
fn run(
    answer: Answer,
    site: &Site,
    visitor: &Visitor,
    arguments: &[String],
    input: &str,
) -> Result<Response, Problem> {
    let mut command = Command::new(this_program().map_err(failed)?);
    // A command that goes on may complain for long after anybody has listened.
    let mut complaints = tempfile::tempfile().map_err(failed)?;
    command.stderr(complaints.try_clone().map_err(failed)?);
    command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped());
    // What goes on does so when this server ends.
    #[cfg(unix)]
    std::os::unix::process::CommandExt::process_group(&mut command, 0);
    if let Some(cluster) = &site.cluster {
        command
            .env_remove(CLUSTER)
            .envs(cluster.variables.iter().map(|(name, value)| (name, value)));
    }
    if site.is_node {
        // There may be little room for what is temporary.
        command
            .current_dir(&*site.runs)
            .env("TMPDIR", &*site.runs)
            .env(UPLOADS, site.runs.join(FOLDER));
    }
    // For the diary of the cluster.
    command.envs(visitor.name.iter().map(|name| ("USER", name)));
    let mut child = command.spawn().map_err(failed)?;
    if let Some(mut stdin) = child.stdin.take() {
        // One that does not read it says why.
        let _ = stdin.write_all(input.as_bytes());
    }
    if matches!(answer, Answer::Begun)
        && let Some(first) = first_line(&mut child).map_err(failed)?
    {
        // Nobody waits for its end, but somebody has to take note of it.
        std::thread::spawn(move || child.wait());
        return Ok(said(&first, ""));
    }
    let output = child.wait_with_output().map_err(failed)?;
    let mut words = Vec::new();
    complaints.rewind().and_then(|()| complaints.read_to_end(&mut words)).map_err(failed)?;
    let words = String::from_utf8_lossy(&words);
    if !output.status.success() {
        return Err(Problem::of_command(output.status.code(), &words));
    }
    let text = match answer {
        Answer::File => String::new(),
        _ => String::from_utf8_lossy(&output.stdout).into_owned(),
    };
    Ok(match answer {
        Answer::Said | Answer::Begun => said(&text, &words),
        Answer::Json(_) => ([JSON], text).into_response(),
        Answer::Lines(_) => {
            let lines: Vec<&str> = text.lines().collect();
            ([JSON], format!("[{}]", lines.join(","))).into_response()
        }
        Answer::File => {
            let kind = (header::CONTENT_TYPE, "application/octet-stream".to_owned());
            let name = format!("attachment; filename=\"{}\"", file_name(arguments, &output.stdout));
            ([kind, (header::CONTENT_DISPOSITION, name)], output.stdout).into_response()
        }
        Answer::Text => ([PLAIN], text).into_response(),
        Answer::Written => {
            let plain = |letter| if matches!(letter, ' '..='~') { letter } else { ' ' };
            let words: String = words.trim().chars().map(plain).collect();
            ((!words.is_empty()).then_some([(REMARKS, words)]), ()).into_response()
        }
    })
}

/// A name for the weights of a trial: `trial-3.safetensors`. Those of trees are JSON.
fn file_name(arguments: &[String], bytes: &[u8]) -> String {
    let ending = if bytes.starts_with(b"{") { "json" } else { "safetensors" };
    let trial = arguments.get(2).map_or("", String::as_str);
    format!("trial-{trial}.{ending}")
}

/// So many studies are read before anybody opens them.
const EXPECTED: usize = 3;

const PLAIN: (header::HeaderName, &str) = (header::CONTENT_TYPE, "text/plain; charset=utf-8");

const JSON: (header::HeaderName, &str) = (header::CONTENT_TYPE, "application/json");

/// What a command says first, a line or a whole object; `None` if it ends without.
fn first_line(child: &mut Child) -> std::io::Result<Option<String>> {
    let mut first = String::new();
    if let Some(out) = child.stdout.take() {
        let mut out = BufReader::new(out);
        let is_part =
            |text: &str| text.starts_with('{') && serde_json::from_str::<Value>(text).is_err();
        while out.read_line(&mut first)? > 0 && is_part(&first) {}
    }
    Ok((!first.is_empty()).then_some(first))
}

/// What a command has said.
#[derive(Serialize, JsonSchema)]
pub(super) struct Said<'a> {
    /// The study that has begun or goes on, as addresses name it.
    study: Option<&'a str>,
    /// Its words; for a new user, the token.
    said: &'a str,
    /// Its warnings.
    remarks: String,
}

/// The words of a command and what it remarks, or the run that it names in an event.
fn said(text: &str, remarks: &str) -> Response {
    let event: Option<Value> = serde_json::from_str(text).ok();
    let run = event.as_ref().and_then(|event| event["run"].as_str().or(event["study"].as_str()));
    let study = run.map(|run| run.rsplit('/').next().unwrap_or(run));
    let words = if event.is_some() { "" } else { text.trim_end() };
    Json(Said { study, said: words, remarks: without_name(remarks) }).into_response()
}
