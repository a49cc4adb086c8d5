package cold

// Patience is the former name of FetchTimeout.
//
// Deprecated: use FetchTimeout.
const Patience = FetchTimeout
