package v1alpha1

// ConditionBucketProtected of a VolumeClass is true if the credentials of its bucket cannot destroy the
// old versions of objects. It has no effect on ConditionReady.
const ConditionBucketProtected = "BucketProtected"
