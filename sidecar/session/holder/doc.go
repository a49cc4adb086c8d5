// Package holder creates FUSE mounts and keeps the state that must outlive a sidecar: the
// descriptor of the FUSE connection, the kernel's INIT request and the first reply to it. A holder
// is a process that does this, namely `remora dev` or the node plugin. A sidecar is its client. A
// session ID identifies one FUSE connection.
//
// The package guarantees that a mount survives the death of its sidecar, and that at most one
// sidecar at a time is given a connection. No call hangs on an unserved mount, because the package
// never calls stat, open or readdir on a mount and uses only /proc/self/mountinfo. Restarting
// sidecars is left to the caller.
//
// # Protocol
//
// The protocol is JSON lines over a unix stream socket, with one connection per sidecar process and
// volume. The client sends a request line and receives one response line:
//
//	{"op":"attach","volume":"data"}     {"session":"<hex>","state":"Fresh","init":"","reply":""}
//	                                    and the descriptor (SCM_RIGHTS)
//	{"op":"init","init":"<base64>",     {"ok":true}
//	 "reply":"<base64>"}
//	{"op":"requests"} and a file        {"ok":true}
//	{"op":"ready"}                      {"ok":true}
//	{"op":"lost"}                       {"ok":true}
//	{"op":"offer","volume":"data",      {"ok":true}
//	 "session":"<hex>","init":"..",
//	 "reply":".."} and the descriptor
//	{"op":"disk","volume":"data",       {} or {"failure":{"reason":"..","message":".."}}
//	 "session":"<hex>","disk":{..}}
//	{"op":"usage","volume":"data",      a block.Usage
//	 "session":"<hex>"}
//	any rejected request                {"error":"why"}
//
// On a Fresh mount, the sidecar reads INIT from the descriptor and sends it with its own reply in
// "init". After the response, it writes the reply to the kernel and sends "ready" before it reads
// the next request. On a Ready mount, the sidecar adopts the stored INIT and reply, and sends
// "ready" when it starts serving.
//
// A closed socket tells either side that the other is gone. If the holder is gone permanently, the
// sidecar must exit, because another holder may be about to remount the volume. The node plugin
// does come back: after a restart it knows the mounts (Adopt) but has no descriptors, and sidecars
// that kept serving pass theirs back with "offer". An "attach" before an offer means that the
// sidecar died along with the holder and all descriptors of the connection are closed, so the
// volume is remounted.
//
// If a sidecar dies between "attach" and "ready" on a mount that was not Ready, it is unknown
// whether INIT was read or replied to. No application was served through that connection, so the
// server aborts it and remounts with a new session ID before it responds to the next "attach".
//
// "lost" reports that the connection can no longer be served. Either the kernel has ended it (a
// read returned ENODEV) after an unmount or abort, or the predecessor's pending requests cannot be
// recovered. The next "attach" then also gets a new mount.
//
// Before Linux 6.9, the kernel cannot resend requests that a sidecar had read. The sidecar then
// reads requests into a memory file (memfd_create), the request file, and passes it to the holder
// with "requests". The holder keeps the file for the life of the connection and never reads it. If
// an "attach" has "requests":true, the response also has "requests":true and carries the file as a
// second descriptor. An "offer" with "requests":true carries the file before the FUSE descriptor.
// An older version that does not know the file neither requests nor receives it.
//
// "disk" carries a block.Request for a block volume. It may take a long time, so it uses a separate
// connection.
//
// Config.Other handles all other operations on the same socket.
//
// Lock order: Server.mu, then Mount.mu.
package holder
