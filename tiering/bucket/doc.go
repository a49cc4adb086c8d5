// Package bucket is all that Remora asks of an S3 bucket: put an object that does not exist yet, replace one that is still the one that was
// read, get a range, head, delete. LIST is for tools alone.
//
// An Endpoint makes single requests; package s3 has the real one, package faulty one in memory that fails. Bucket stands before any of
// them and gives requests their meaning in a world where answers are lost:
//
//  1. What may pass is tried again, with growing pauses, until the patience of the Config or the context ends.
//  2. An answer that was lost after the object was stored looks, the next time, as if somebody else had been there first. So PutNew and
//     Replace then look at what is there: if it is what they were to write, they have succeeded.
//  3. A read that breaks off goes on where it stopped, and begins anew if the object is another one by then.
//
// What Bucket cannot know: after an error other than ErrExists and ErrChanged, the object may be there all the same, or get there an hour
// later. So a key that was once given to PutNew belongs to that content for good, and content given to Replace must never be written a
// second time: a random number in it does that. For the same reason a delete of something that was just put is repeated later.
package bucket
