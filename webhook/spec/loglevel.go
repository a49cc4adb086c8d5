package spec

// LogLevelVariable is the environment variable that holds the log level of a sidecar or another
// component. It is not an argument, because the image of an earlier release would reject that.
const LogLevelVariable = "REMORA_LOG_LEVEL"
