//! Calls a node with Python's grpcio and with curl, by the credentials that it prints.

use std::process::Command;

use oms_testbed::OmsNode;

const METHOD: &str = "/oms.v1.NodeService/ListNodes";
const SERVER_NAME: &str = "node.omsnode";

const PYTHON_CALL: &str = "
import sys, grpc
address, name, method = sys.argv[1:]
credentials = grpc.ssl_channel_credentials(*(open(f'{part}.pem', 'rb').read() for part in ('ca', 'key', 'own')))
options = [('grpc.ssl_target_name_override', name), ('grpc.enable_http_proxy', 0)]
with grpc.secure_channel(address, credentials, options) as channel:
    sys.stdout.buffer.write(channel.unary_unary(method)(b'', timeout=30))
";

/// Both clients list the nodes.
pub(crate) fn assert_other_clients_connect(node: &OmsNode) {
    let folder = tempfile::tempdir().unwrap();
    let printed = node.offline(&["admin", "credentials", "python"]).unwrap();
    let blocks = printed
        .split("-----BEGIN")
        .skip(1)
        .map(|block| format!("-----BEGIN{block}"));
    let (keys, certificates): (Vec<String>, Vec<String>) =
        blocks.partition(|block| block.contains("PRIVATE KEY"));
    for (name, pem) in [
        ("own.pem", &certificates[0]),
        ("ca.pem", &certificates[1]),
        ("key.pem", &keys[0]),
    ] {
        std::fs::write(folder.path().join(name), pem).unwrap();
    }
    // An empty message: not compressed, and of length 0.
    std::fs::write(folder.path().join("request"), [0; 5]).unwrap();

    let address = node.advertised();
    let mut python = Command::new("/usr/bin/python3");
    python.args(["-c", PYTHON_CALL, address, SERVER_NAME, METHOD]);
    let mut curl = Command::new("curl");
    curl.args(
        "-sS --http2 --noproxy * --cacert ca.pem --cert own.pem --key key.pem --data-binary @request"
            .split(' '),
    )
    .args(["-H", "content-type: application/grpc", "-H", "te: trailers"])
    .args(["--connect-to", &format!("{SERVER_NAME}:443:{address}")])
    .arg(format!("https://{SERVER_NAME}{METHOD}"));

    for mut client in [python, curl] {
        let output = client.current_dir(folder.path()).output().unwrap();
        let answer = String::from_utf8_lossy(&output.stdout);
        assert!(answer.contains(address), "{output:?}");
    }
}
