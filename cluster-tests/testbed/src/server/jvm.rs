//! Options of the JVMs that tests start.

/// Trades peak speed for a cheap start: the quick compiler, no bytecode verification, no collections while classes are loaded.
pub(super) const QUICK_START: &[&str] = &[
    "-XX:TieredStopAtLevel=1",
    "-XX:+UseSerialGC",
    "-XX:+UnlockDiagnosticVMOptions",
    "-XX:-BytecodeVerificationRemote",
    "-XX:MetaspaceSize=128m",
    "-XX:+UseTransparentHugePages",
    "-XX:-UsePerfData",
];
