//! The JSON of the HTTP interface, in both directions.
#![no_main]

use serde::Serialize;
use serde::de::DeserializeOwned;
use wallaby_actors::cluster::api_types::{
    Created, ErrorBody, Hello, NodeInfo, PlanRequest, PlanResponse, PriorityBody, RunningInfo,
    StudyInfo,
};

/// Checks that whatever parses also round-trips.
fn assert_round_trips<T: DeserializeOwned + Serialize>(bytes: &[u8]) {
    let Ok(value) = serde_json::from_slice::<T>(bytes) else { return };
    let text = serde_json::to_string(&value).expect("it can be written");
    let again: T = serde_json::from_str(&text).expect("it survives its text");
    assert_eq!(serde_json::to_string(&again).expect("it can be written"), text);
}

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    assert_round_trips::<PlanRequest>(bytes);
    assert_round_trips::<PriorityBody>(bytes);
    assert_round_trips::<PlanResponse>(bytes);
    assert_round_trips::<Created>(bytes);
    assert_round_trips::<ErrorBody>(bytes);
    assert_round_trips::<Hello>(bytes);
    assert_round_trips::<Vec<NodeInfo>>(bytes);
    assert_round_trips::<Vec<RunningInfo>>(bytes);
    assert_round_trips::<Vec<StudyInfo>>(bytes);
});
