package holder

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"time"
)

// maxReply limits the size of the response to a Call, which may list all volumes of a tenant.
const maxReply = 32 << 20

// Call sends one JSON request to the socket at path and decodes the response, typically for an
// operation that Config.Other handles. A *RefusedError means that the server rejected the request.
// After any other error, the request may or may not have been executed.
func Call(ctx context.Context, path string, request, reply any) error {
	conn, err := Dial(ctx, path)
	if err != nil {
		return err
	}
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	b, err := line(request)
	if err != nil {
		return err
	}
	if _, err := conn.Write(b); err != nil {
		return fmt.Errorf("call %s: %w", path, err)
	}
	lines := bufio.NewScanner(conn)
	lines.Buffer(nil, maxReply)
	if !lines.Scan() {
		return fmt.Errorf("call %s: connection closed without a response: %w", path, cmp.Or(lines.Err(), io.EOF))
	}
	var refused response
	if err := json.Unmarshal(lines.Bytes(), &refused); err != nil {
		return fmt.Errorf("call %s: %w", path, err)
	}
	if err := refused.err(); err != nil {
		return err
	}
	return json.Unmarshal(lines.Bytes(), reply)
}
