package v1alpha1

// FormatPaged is the first value of status.format at which every member can read a paged manifest, which
// the snapshots of a large volume need.
const FormatPaged = 4
