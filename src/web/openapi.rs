//! All calls for programs, as OpenAPI 3.1 describes such things. What they answer is described by the
//! types that commands print.

use super::answers::Said;
use super::call::{Answer, Call};
use super::calls::CALLS;
use super::field::Field;
use super::files::Uploaded;
use super::problem::Details;
use super::written::REMARKS;
use super::{changes, files};
use schemars::generate::SchemaSettings;
use schemars::{Schema, SchemaGenerator};
use serde_json::{Map, Value, json};
use wallaby_core::cluster::user::Rights;

const JSON: &str = "application/json";

const BYTES: &str = "application/octet-stream";

/// All of it.
pub(super) fn description() -> Value {
    let mut settings = SchemaSettings::draft2020_12().for_serialize().with_transform(plain_words);
    settings.definitions_path = "/components/schemas".into();
    let mut document = Document { paths: json!({}), types: settings.into_generator() };
    CALLS.iter().for_each(|call| document.add_call(call));
    document.add_upload();
    document.add_changes("followStudies", changes::OF_ALL, "any study or the cluster");
    document.add_changes("followStudy", changes::OF_ONE, "a study");
    json!({
        "openapi": "3.1.0",
        "info": {"title": "Wallaby", "version": env!("CARGO_PKG_VERSION")},
        "servers": [{"url": "/api/v1"}],
        "security": [{"token": []}],
        "paths": document.paths,
        "components": {
            "schemas": document.types.take_definitions(true),
            "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}},
        },
    })
}

struct Document {
    paths: Value,
    /// Collects the types that `paths` names.
    types: SchemaGenerator,
}

impl Document {
    fn add_call(&mut self, call: &Call) {
        let answer = match call.answer {
            Answer::Json(schema) | Answer::Lines(schema) => content(JSON, schema(&mut self.types)),
            Answer::Said | Answer::Begun => content(JSON, self.types.subschema_for::<Said>()),
            Answer::Text => content("text/plain", json!({"type": "string"})),
            Answer::File | Answer::Written => content(BYTES, binary()),
        };
        let mut operation = self.operation(call.name, call.about, call.rights(), answer);
        if matches!(call.answer, Answer::Written) {
            let header =
                json!({"description": "What the archive omits", "schema": {"type": "string"}});
            operation["responses"]["200"]["headers"][REMARKS] = header;
        }
        if call.is_question {
            operation["parameters"] = call.fields.iter().map(in_query).collect();
        } else if !call.fields.is_empty() {
            operation["requestBody"] = body(call.fields);
        }
        self.add(call.path, if call.is_question { "get" } else { "post" }, operation);
    }

    fn add_upload(&mut self) {
        let answer = content(JSON, self.types.subschema_for::<Uploaded>());
        let about = "Uploads a data file for use in studies";
        let mut operation = self.operation("uploadData", about, Rights::User, answer);
        operation["requestBody"] = json!({"content": content(BYTES, binary())});
        self.add(files::PATH, "post", operation);
    }

    fn add_changes(&mut self, name: &str, path: &str, of: &str) {
        let about = format!(
            "Server-sent events: `change` on connection, whenever {of} changes, and every few \
             seconds; `end` when the server shuts down"
        );
        let answer = content("text/event-stream", json!({"type": "string"}));
        let operation = self.operation(name, &about, Rights::Viewer, answer);
        self.add(path, "get", operation);
    }

    fn operation(&mut self, name: &str, about: &str, rights: Rights, answer: Value) -> Value {
        json!({
            "operationId": name, "summary": about,
            "description": format!("On a node, requires at least the role `{rights}`."),
            "responses": {
                "200": {"description": about, "content": answer},
                "default": {
                    "description": "An error, with the same message as on the command line",
                    "content": content("application/problem+json", self.types.subschema_for::<Details>()),
                },
            },
        })
    }

    fn add(&mut self, path: &str, method: &str, operation: Value) {
        let names = path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
        self.paths[path]["parameters"] = names.map(in_path).collect();
        self.paths[path][method] = operation;
    }
}

/// Makes an `enum` of a choice of words that each have a comment: generators of clients know only that.
fn plain_words(schema: &mut Schema) {
    let Some(Value::Array(choices)) = schema.get("oneOf") else { return };
    let words: Option<Value> = choices.iter().map(|choice| choice.get("const").cloned()).collect();
    if let Some(words) = words {
        schema.remove("oneOf");
        schema.insert("type".to_owned(), "string".into());
        schema.insert("enum".to_owned(), words);
    }
}

fn content(kind: &str, schema: impl Into<Value>) -> Value {
    json!({kind: {"schema": schema.into()}})
}

fn binary() -> Value {
    json!({"type": "string", "format": "binary"})
}

fn in_path(name: &str) -> Value {
    let schema = match name {
        "study" | "node" | "user" | "name" => json!({"type": "string", "minLength": 1}),
        "priority" => json!({"type": "integer", "minimum": 1, "maximum": 100}),
        _ => json!({"type": "integer", "minimum": 0, "maximum": u32::MAX}),
    };
    json!({"name": name, "in": "path", "required": true, "schema": schema})
}

fn in_query(field: &Field) -> Value {
    json!({"name": field.name, "in": "query", "description": field.about, "schema": field.schema()})
}

fn body(fields: &[Field]) -> Value {
    let all: Map<_, _> = fields.iter().map(|it| (it.name.to_owned(), it.schema())).collect();
    let needed: Vec<&str> = fields.iter().filter(|it| it.is_needed()).map(|it| it.name).collect();
    let schema = json!({
        "type": "object", "properties": all, "required": needed, "additionalProperties": false,
    });
    json!({"required": !needed.is_empty(), "content": content(JSON, schema)})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_choice_of_words_is_a_plain_enum() {
        let rights = &description()["components"]["schemas"]["Rights"];
        assert_eq!(rights["enum"], json!(["viewer", "user", "admin"]));
        assert_eq!(rights.get("oneOf"), None);
    }
}
