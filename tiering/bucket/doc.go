// Package bucket provides the S3 operations that Remora needs: create an object, replace an object
// conditionally, get a range, head, and delete. Only command-line tools use LIST, except on a
// server without conditional PUT, where package emulated builds the conditions from listings.
//
// An Endpoint makes single requests. Package s3 has the real implementation, and package faulty an
// in-memory one with fault injection. Bucket wraps an Endpoint and handles failures and lost
// responses:
//
//  1. Transient errors are retried with exponential backoff until Config.Patience or the context
//     expires.
//  2. If a response is lost after the object was stored, the retry looks like a conflict with
//     another writer. PutNew and Replace therefore inspect the stored object, and succeed if it has
//     their content.
//  3. An interrupted read resumes where it stopped, or restarts if the object has been replaced.
//
// After any error other than ErrExists and ErrChanged, the write may still have been applied, or
// may be applied much later. Callers must therefore never reuse a PutNew key for different content,
// and never pass the same content to Replace twice; a random value in the content ensures that. For
// the same reason, the deletion of a recently written object is repeated later.
package bucket
