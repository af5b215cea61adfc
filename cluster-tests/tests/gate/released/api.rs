//! Checks that the gRPC API and the error codes of the latest release are still served.

use std::collections::BTreeSet;

use oms_testbed::OmsNode;
use prost::Message;
use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorSet};

use super::LATEST;

/// A line for every field, enum value and method, with all that programs rely on.
pub(super) fn listing(descriptors: &[u8]) -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    for file in FileDescriptorSet::decode(descriptors).unwrap().file {
        list_types(file.package(), &file.message_type, &file.enum_type, &mut lines);
        for service in &file.service {
            for m in &service.method {
                let stream = |is| if is { "stream " } else { "" };
                lines.insert(format!(
                    "rpc /{}.{}/{} {}{} -> {}{}",
                    file.package(),
                    service.name(),
                    m.name(),
                    stream(m.client_streaming()),
                    m.input_type(),
                    stream(m.server_streaming()),
                    m.output_type()
                ));
            }
        }
    }
    lines
}

fn list_types(
    scope: &str,
    messages: &[DescriptorProto],
    enums: &[EnumDescriptorProto],
    lines: &mut BTreeSet<String>,
) {
    for e in enums {
        let values = e.value.iter();
        lines.extend(values.map(|v| format!("value {scope}.{}.{} = {}", e.name(), v.name(), v.number())));
    }
    for message in messages {
        let scope = format!("{scope}.{}", message.name());
        for f in &message.field {
            let oneof = f
                .oneof_index
                .map(|i| format!(" in {}", message.oneof_decl[i as usize].name()));
            let field = format!(
                "field {scope}.{} = {} {:?} {:?}{}",
                f.name(),
                f.number(),
                f.label(),
                f.r#type(),
                f.type_name()
            );

            // An optional field reads all that the plain one wrote, but not the reverse.
            if f.proto3_optional() {
                lines.insert(field.clone());
            }
            lines.insert(field + &oneof.unwrap_or_default());
        }
        list_types(&scope, &message.nested_type, &message.enum_type, lines);
    }
}

#[test]
fn every_field_value_and_method_is_there() {
    LATEST.assert_kept("protobuf.txt", &listing(oms_proto::DESCRIPTORS));
}

#[test]
fn every_error_code_is_there() {
    LATEST.assert_kept(
        "codes.txt",
        &oms_types::catalogue().map(|code| code.to_string()).collect(),
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn every_public_method_is_served() {
    let folder = tempfile::tempdir().unwrap();
    let node = OmsNode::start(&folder.path().join("node")).await.unwrap();
    let endpoint = tonic::transport::Endpoint::new(format!("http://{}", node.address())).unwrap();
    let mut client = tonic::client::Grpc::new(endpoint.connect().await.unwrap());
    // An empty request is mostly refused, but only by a method that exists.
    let mut is_served = async |path: &str| {
        client.ready().await.unwrap();
        let codec = tonic_prost::ProstCodec::<(), ()>::default();
        let call = client.server_streaming(tonic::Request::new(()), path.parse().unwrap(), codec);
        !call
            .await
            .is_err_and(|status| status.code() == tonic::Code::Unimplemented)
    };
    assert!(!is_served("/oms.v1.ProjectService/NoSuchMethod").await);
    let released = LATEST.lines("protobuf.txt");
    let methods: BTreeSet<_> = released
        .iter()
        .filter(|line| line.starts_with("rpc /oms.v1."))
        .collect();
    assert!(methods.len() > 40);
    for line in methods {
        assert!(is_served(line.split(' ').nth(1).unwrap()).await, "{line}");
    }
}
