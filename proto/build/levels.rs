//! Checks the `// Feature level N.` comments of the contracts and generates `feature_level` methods from them.

use std::{error::Error, fmt::Write as _};

use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, FileDescriptorSet,
    field_descriptor_proto::{Label, Type},
};

use crate::camel;

/// Messages and enums whose new members must state a level.
struct Contract {
    file: &'static str,
    /// `None`: all types of the file.
    types: Option<&'static [&'static str]>,
    /// The number of members that the previous release has, which state no level. None is ever removed, so a higher count means a new one.
    without_level: usize,
    /// Whether to generate `feature_level`. Not for commands: their levels also depend on values and combinations.
    generate: bool,
}

const CONTRACTS: &[Contract] = &[
    Contract {
        file: "oms/v1/spec.proto",
        types: None,
        without_level: 318,
        generate: true,
    },
    Contract {
        file: "oms/v1/datasource.proto",
        types: Some(&[
            "Connection",
            "DataSourceKind",
            "SaslMechanism",
            "CaptureMethod",
            "TlsMode",
        ]),
        without_level: 46,
        generate: true,
    },
    Contract {
        file: "oms/meta/v1/meta.proto",
        types: None,
        without_level: 506,
        generate: false,
    },
    Contract {
        file: "oms/meta/v1/operations.proto",
        types: None,
        without_level: 59,
        generate: false,
    },
];

/// Field numbers of `FileDescriptorProto.message_type` and `.enum_type`, and of the members of both.
const MESSAGES: i32 = 4;
const ENUMS: i32 = 5;
const MEMBERS: i32 = 2;

/// Checks all contracts and returns the generated methods.
pub(crate) fn feature_levels(set: &FileDescriptorSet) -> Result<String, Box<dyn Error>> {
    let mut out = String::new();
    for contract in CONTRACTS {
        let file = set.file.iter().find(|f| f.name() == contract.file);
        let file = file.ok_or_else(|| format!("{} is missing", contract.file))?;
        compile(&mut out, contract, file).map_err(|error| format!("{}: {error}", contract.file))?;
    }
    Ok(out)
}

fn compile(out: &mut String, contract: &Contract, file: &FileDescriptorProto) -> Result<(), Box<dyn Error>> {
    let covers = |name: &str| contract.types.is_none_or(|types| types.contains(&name));
    let mut without: usize = 0;
    let mut member_levels = |kind: i32, index: i32, count: usize| -> Vec<u32> {
        let mut levels = Vec::new();
        for member in (0..).take(count) {
            let level = stated_level(file, &[kind, index, MEMBERS, member]);
            without += usize::from(level.is_none());
            levels.push(level.unwrap_or(1));
        }
        levels
    };
    for (i, message) in (0..).zip(&file.message_type).filter(|(_, m)| covers(m.name())) {
        let is_map = |m: &DescriptorProto| m.options.as_ref().is_some_and(|o| o.map_entry());
        if !message.enum_type.is_empty() || !message.nested_type.iter().all(is_map) {
            let name = message.name();
            return Err(format!("nested types are not checked for levels; move them out of `{name}`").into());
        }
        // `field` includes the members of oneofs.
        let levels = member_levels(MESSAGES, i, message.field.len());
        if contract.generate {
            write_method(out, message.name(), &of_message(message, &levels)?)?;
        }
    }
    for (i, enumeration) in (0..).zip(&file.enum_type).filter(|(_, e)| covers(e.name())) {
        let levels = member_levels(ENUMS, i, enumeration.value.len());
        if contract.generate {
            write_method(out, enumeration.name(), &of_enum(enumeration, &levels)?)?;
        }
    }
    let expected = contract.without_level;
    if without == expected {
        return Ok(());
    }
    let action = if without > expected {
        "end the line of each new one with `// Feature level N.`"
    } else {
        "remove none; if an old one now states its level, lower `without_level` in proto/build/levels.rs"
    };
    Err(format!("{without} fields and enum values state no level, expected {expected}: {action}").into())
}

fn of_message(message: &DescriptorProto, levels: &[u32]) -> Result<String, Box<dyn Error>> {
    let mut body = String::from("1u32");
    for (field, level) in message.field.iter().zip(levels) {
        write!(body, ".max({})", of_field(field, *level)?)?;
    }
    Ok(body)
}

fn of_enum(enumeration: &EnumDescriptorProto, levels: &[u32]) -> Result<String, Box<dyn Error>> {
    let prefix = crate::snake(enumeration.name()).to_uppercase() + "_";
    let mut arms = String::new();
    for (value, level) in enumeration.value.iter().zip(levels) {
        let variant = camel(value.name().strip_prefix(&prefix).unwrap_or(value.name()));
        write!(arms, "Self::{variant} => {level},")?;
    }
    Ok(format!("match self {{ {arms} }}"))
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
            return Err(format!("the level of the list of enums `{name}` cannot be told").into());
        }
        // A switch that is on by default. Older nodes know `true`, and would not store `false`.
        (Type::Bool, _) if field.proto3_optional() => {
            when(format!("self.r#{name} == Some(false)"), level.to_string())
        }
        _ if field.proto3_optional() => {
            return Err(format!("`{name}` is optional; here zero means the default").into());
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
