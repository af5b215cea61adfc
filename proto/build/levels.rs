//! The feature level of a spec, from the comments in `spec.proto`.

use std::{error::Error, fmt::Write as _};

use prost_types::{
    FieldDescriptorProto, FileDescriptorProto,
    field_descriptor_proto::{Label, Type},
};

use crate::camel;

/// Fields and enum values that need no higher level than what holds them. None is ever removed, so another count means a new one.
const WITHOUT_LEVEL: usize = 153;

/// Field numbers of `FileDescriptorProto.message_type` and `.enum_type`, and of the members of both.
const MESSAGES: i32 = 4;
const ENUMS: i32 = 5;
const MEMBERS: i32 = 2;

/// Writes `feature_level` for every message and enum of the file.
pub(crate) fn feature_levels(file: &FileDescriptorProto) -> Result<String, Box<dyn Error>> {
    let mut without = 0;
    let mut level = |path: [i32; 4]| {
        let level = stated_level(file, &path);
        without += usize::from(level.is_none());
        level.unwrap_or(1)
    };
    let mut out = String::new();
    for (i, message) in (0..).zip(&file.message_type) {
        let mut body = String::new();
        for (j, field) in (0..).zip(&message.field) {
            write!(
                body,
                ".max({})",
                of_field(field, level([MESSAGES, i, MEMBERS, j]))?
            )?;
        }
        write_method(&mut out, message.name(), &format!("1u32{body}"))?;
    }
    for (i, enumeration) in (0..).zip(&file.enum_type) {
        let prefix = crate::snake(enumeration.name()).to_uppercase() + "_";
        let mut arms = String::new();
        for (j, value) in (0..).zip(&enumeration.value) {
            let variant = camel(value.name().strip_prefix(&prefix).unwrap_or(value.name()));
            write!(arms, "Self::{variant} => {},", level([ENUMS, i, MEMBERS, j]))?;
        }
        write_method(&mut out, enumeration.name(), &format!("match self {{ {arms} }}"))?;
    }
    if without != WITHOUT_LEVEL {
        return Err(
            "spec.proto: end the line of each new field and enum value with `// Feature level N.`".into(),
        );
    }
    Ok(out)
}

fn write_method(out: &mut String, name: &str, body: &str) -> std::fmt::Result {
    writeln!(
        out,
        "impl crate::v1::{name} {{
            /// The feature level that a node needs to understand all that is set here.
            pub fn feature_level(&self) -> u32 {{ {body} }}
        }}"
    )
}

fn stated_level(file: &FileDescriptorProto, path: &[i32]) -> Option<u32> {
    let locations = &file.source_code_info.as_ref()?.location;
    let comment = locations
        .iter()
        .find(|l| l.path == path)?
        .trailing_comments()
        .trim();
    comment
        .strip_prefix("Feature level ")?
        .strip_suffix('.')?
        .parse()
        .ok()
}

/// The expression for one field: its level if it is set, or that of its value if that is higher.
fn of_field(field: &FieldDescriptorProto, level: u32) -> Result<String, Box<dyn Error>> {
    let name = field.name();
    let when = |is_set: String, level: String| format!("if {is_set} {{ {level} }} else {{ 1 }}");
    Ok(match (field.r#type(), field.label() == Label::Repeated) {
        (Type::Message, _) => {
            format!("self.r#{name}.iter().map(|m| m.feature_level().max({level})).max().unwrap_or(1)")
        }
        (Type::Enum, true) => {
            return Err(format!("spec.proto: the level of the list of enums `{name}` cannot be told").into());
        }
        _ if field.proto3_optional() => {
            return Err(format!("spec.proto: `{name}` is optional; in specs zero means the default").into());
        }
        (Type::Enum, false) => when(
            format!("self.r#{name} != 0"),
            format!("self.r#{name}().feature_level().max({level})"),
        ),
        (Type::String | Type::Bytes, _) | (_, true) => {
            when(format!("!self.r#{name}.is_empty()"), level.to_string())
        }
        (Type::Bool, _) => when(format!("self.r#{name}"), level.to_string()),
        _ => when(format!("self.r#{name} != 0"), level.to_string()),
    })
}
