//! Posts to a webhook that a run has ended, paused or failed, in the form that its service accepts.

use crate::error::Error;
use crate::format::text::{number, pause_reason};
use serde_json::{Value as Json, json};
use wallaby_core::record::Conclusion;
use wallaby_core::study::{Phase, Study};
use wallaby_http::{Payload, Request};

/// Discord rejects messages of more than 2,000 characters.
const CHAT_TEXT_MAX: usize = 1_900;

/// Posts the outcome of a local run or a cluster study.
///
/// # Errors
/// Why delivery failed. The message contains neither the URL nor the response, since both can be
/// secret.
pub(crate) fn notify(address: &str, run: &str, study: &Result<Study, Error>) -> Result<(), String> {
    let (state, why) = match study {
        Err(error) => ("failed", Some(error.to_string())),
        Ok(study) => match &study.phase {
            Phase::Ended(Conclusion::Cancelled) => ("cancelled", None),
            Phase::Ended(_) => ("ended", None),
            Phase::Paused(cause) => ("paused", Some(pause_reason(cause))),
            Phase::Running => ("interrupted", None),
        },
    };
    let metric = |study: &Study| study.creation.spec.objective.metric.clone();
    let best = study.as_ref().ok().and_then(|study| {
        let (trial, best) = study.best()?;
        Some((trial.0, metric(study), best.value))
    });
    let reason = why.as_ref().map(|why| format!(" ({why})")).unwrap_or_default();
    let result = best.as_ref().map(|(trial, metric, value)| {
        format!("; best {metric} {} by trial {trial}", number(*value))
    });
    let text = format!("{run} {state}{reason}{}", result.unwrap_or_default());
    let best = best.map(|(trial, metric, objective)| {
        json!({"trial": trial, "metric": metric, "objective": objective})
    });
    let event = json!({
        "text": text, "content": text, "run": run, "state": state, "why": why, "best": best,
    });
    let headers = &[("Content-Type", "application/json".to_owned())];
    let body = for_service(address, &text, event).to_string();
    let request =
        Request { method: "POST", url: address, headers, payload: Payload::Bytes(body.as_bytes()) };
    request.bytes().map(drop).map_err(|error| error.to_string())
}

/// Adapts the generic `event` to the chat service that `url` belongs to. Escapes the text, so that
/// it cannot trigger mentions.
fn for_service(url: &str, text: &str, mut event: Json) -> Json {
    let url = wallaby_http::redacted(url);
    let has = |parts: &[&str]| parts.iter().any(|part| url.contains(part));
    let text: String = text.chars().take(CHAT_TEXT_MAX).collect();
    if has(&["//chat.googleapis.com", "/v1/spaces/"]) {
        // Google Chat rejects unknown fields, and has no escape for `<users/all>`.
        return json!({"text": text.replace('<', "‹")});
    }
    if has(&[
        "/triggers/manual/paths/invoke",
        ".logic.azure.",
        ".powerplatform.",
        ".webhook.office.",
    ]) {
        let line = json!({"type": "RichTextBlock", "inlines": [{"type": "TextRun", "text": text}]});
        let card = json!({"type": "AdaptiveCard", "version": "1.2", "body": [line]});
        event["type"] = "message".into();
        event["attachments"] =
            json!([{"contentType": "application/vnd.microsoft.card.adaptive", "content": card}]);
    } else if has(&["//hooks.slack"]) {
        event["text"] = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").into();
    } else if has(&["discord"]) {
        event["content"] = text.into();
        event["allowed_mentions"] = json!({"parse": []});
    }
    event
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_service_gets_its_format() {
        let event = json!({"text": "a <b>", "content": "a <b>", "state": "ended"});
        let sent = |url| for_service(url, "a <b>", event.clone());
        assert_eq!(sent("https://own.test/hook?to=discord"), event);
        assert_eq!(
            sent("https://chat.googleapis.com/v1/spaces/A/messages?key=1"),
            json!({"text": "a ‹b>"})
        );
        assert_eq!(sent("https://hooks.slack.com/services/T/B/X")["text"], "a &lt;b&gt;");
        assert_eq!(
            sent("https://discord.com/api/webhooks/1/x")["allowed_mentions"],
            json!({"parse": []})
        );
        let teams = sent("https://teams.test/workflows/1/triggers/manual/paths/invoke?sig=1");
        assert_eq!((&teams["type"], &teams["state"]), (&json!("message"), &json!("ended")));
        assert_eq!(teams["attachments"][0]["content"]["body"][0]["inlines"][0]["text"], "a <b>");
    }
}
