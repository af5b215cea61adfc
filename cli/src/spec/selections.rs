//! Completes the groups of boolean flags that select steps or kinds of changes in a spec file.
//!
//! The API cannot tell `false` from absent, and treats a group in which every flag is false as selecting everything. A
//! file can tell them apart, so its meaning is made explicit here.

use prost_reflect::MessageDescriptor;
use serde_json::{Map, Value};

const GROUPS: [&str; 2] = ["Steps", "DmlSelection"];

/// Completes a group: with a `true` it has what it names, with only `false` all the rest.
///
/// # Errors
/// When all is false.
pub(super) fn complete(
    message: &MessageDescriptor,
    fields: &mut Map<String, Value>,
) -> Result<(), &'static str> {
    if !GROUPS.contains(&message.name()) || fields.values().any(|value| *value == true) {
        return Ok(());
    }
    if fields.len() == message.fields().len() {
        return Err("all is false, which leaves nothing to do; to have all of it, leave the group out");
    }
    // Whether "all the rest" has a verification depends on the destination.
    if message.name() == "Steps" && !fields.contains_key("verification") {
        fields.insert("verification".to_owned(), Value::Null);
    }
    for field in message.fields() {
        fields.entry(field.name()).or_insert(Value::Bool(true));
    }
    Ok(())
}

/// Decides what [`complete`] has left open in a whole spec: messages of a queue cannot be verified.
pub(super) fn with_implied_verification(mut spec: Value) -> Value {
    let publishes = ["kafka", "rocketmq"]
        .iter()
        .any(|group| spec.get(group).is_some());
    if let Some(open) = spec
        .pointer_mut("/steps/verification")
        .filter(|value| value.is_null())
    {
        *open = Value::Bool(!publishes);
    }
    spec
}

/// `postpone_indexes: false` says more than its absence, which leaves the choice to the node.
pub(super) fn with_explicit_index_step(mut spec: Value) -> Value {
    if let Some(schema) = spec.get_mut("schema").and_then(Value::as_object_mut)
        && schema.get("postpone_indexes") == Some(&Value::Bool(false))
    {
        schema.entry("indexes_with_tables").or_insert(Value::Bool(true));
    }
    spec
}
