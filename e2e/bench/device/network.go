package device

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// These constants are from linux/netfilter/nfnetlink_queue.h.
const (
	msgPacket, msgConfig, msgVerdictBatch = 0, 2, 3

	configCommand, configParams, configMaxLen, configMask, configFlags = 1, 2, 3, 4, 5
	attrVerdict                                                        = 2

	commandBind, copyMeta, flagGSO, accept = 1, 1, 4, 1

	familyHeader = 4 // the size of nfgenmsg
)

// ServeNetwork delays the packets of netfilter queue 0 in this network namespace. It does not use netem,
// which minimal kernels omit.
func ServeNetwork() error {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_NONBLOCK, unix.NETLINK_NETFILTER)
	if err != nil {
		return fmt.Errorf("open a netfilter socket: %w", err)
	}
	err = errors.Join(unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 64<<20),
		request(fd, msgConfig, attribute(configCommand, commandBind<<24), attribute(configParams, 0, copyMeta<<24),
			attribute(configMaxLen, 1<<16), attribute(configMask, flagGSO), attribute(configFlags, flagGSO)))
	if err != nil {
		return fmt.Errorf("bind netfilter queue 0: %w", err)
	}
	var packets queue[uint32]
	return packets.run(fd, func(message []byte) {
		// The first attribute starts with the ID of the packet.
		if binary.NativeEndian.Uint16(message[4:]) == unix.NFNL_SUBSYS_QUEUE<<8|msgPacket {
			packets.add(binary.BigEndian.Uint32(message[unix.NLMSG_HDRLEN+familyHeader+unix.NLA_HDRLEN:]), 0, time.Now())
		}
	}, func(due []delayed[uint32]) {
		_ = request(fd, msgVerdictBatch, attribute(attrVerdict, accept, due[len(due)-1].request)) // the next batch repeats it
	})
}

func attribute(kind uint16, words ...uint32) []byte {
	b := bytesOf(&unix.NlAttr{Len: uint16(unix.NLA_HDRLEN + 4*len(words)), Type: kind})
	for _, word := range words {
		b = binary.BigEndian.AppendUint32(b, word)
	}
	return b
}

func request(fd int, kind uint16, attributes ...[]byte) error {
	body := append(make([]byte, familyHeader), slices.Concat(attributes...)...)
	head := unix.NlMsghdr{Len: uint32(unix.NLMSG_HDRLEN + len(body)), Type: unix.NFNL_SUBSYS_QUEUE<<8 | kind, Flags: unix.NLM_F_REQUEST}
	return send(fd, bytesOf(&head), body)
}
