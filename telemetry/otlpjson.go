package telemetry

import (
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"strconv"
)

// appendJSON appends the batch as one line of OTLP JSON (opentelemetry.io/docs/specs/otlp, "JSON
// Protobuf Encoding"). The format matches protojson, including 64-bit integers as strings, except
// that trace and span IDs are hexadecimal and enums are numbers.
func appendJSON(dst []byte, b *batch) []byte {
	dst = append(dst, `{"resourceSpans":[{"resource":{"attributes":[`...)
	dst = appendAttrsJSON(dst, b.resource, false)
	dst = append(dst, `]},"scopeSpans":[{"scope":{"name":"`+scope+`"`...)
	if b.version != "" {
		dst = appendStringJSON(append(dst, `,"version":`...), b.version)
	}
	dst = append(dst, `},"spans":[`...)
	first, times := true, timeText{}
	b.each(func(s *span) {
		if !first {
			dst = append(dst, ',')
		}
		first = false
		dst = appendSpanJSON(dst, s, &times)
	})
	const end = `],"schemaUrl":"` + schemaURL + `"}`
	return append(dst, end+end+"]}\n"...)
}

// timeText formats nanosecond timestamps and caches their leading digits. The timestamps in a batch
// usually differ only in the last 8 of their 19 digits.
type timeText struct {
	high   int64
	digits []byte // decimal digits of high
}

func (t *timeText) append(dst []byte, nanos int64) []byte {
	high, low := nanos/1e8, uint32(nanos%1e8)
	if high <= 0 {
		return strconv.AppendInt(dst, nanos, 10)
	}
	if high != t.high {
		t.high, t.digits = high, strconv.AppendInt(t.digits[:0], high, 10)
	}
	two := func(n uint32) uint64 { return uint64(n/10<<8 | n%10) }
	four := func(n uint32) uint64 { return two(n/100)<<16 | two(n%100) }
	const zeros = 0x3030303030303030
	return binary.BigEndian.AppendUint64(append(dst, t.digits...), zeros|four(low/1e4)<<32|four(low%1e4))
}

func appendSpanJSON(dst []byte, s *span, times *timeText) []byte {
	dst = append(dst, '{')
	dst = appendRefJSON(dst, s.ref)
	if s.parent != 0 {
		dst = append(dst, `,"parentSpanId":"`...)
		dst = append(appendHex(dst, s.parent), '"')
	}
	dst = append(dst, `,"name":`...)
	dst = appendStringJSON(dst, s.name)
	dst = append(dst, `,"kind":`...)
	dst = append(dst, '0'+byte(s.kind()))
	dst = append(dst, `,"startTimeUnixNano":"`...)
	dst = times.append(dst, s.start)
	dst = append(dst, `","endTimeUnixNano":"`...)
	dst = times.append(dst, s.end)
	dst = append(dst, '"')
	if len(s.attrs) > 0 {
		dst = append(dst, `,"attributes":[`...)
		dst = append(appendAttrsJSON(dst, s.attrs, !s.foreignKeys), ']')
	}
	if len(s.links) > 0 {
		dst = append(dst, `,"links":[`...)
		for i, link := range s.links {
			if i > 0 {
				dst = append(dst, ',')
			}
			dst = append(appendRefJSON(append(dst, '{'), link), '}')
		}
		dst = append(dst, ']')
	}
	if s.lostLinks > 0 {
		dst = append(dst, `,"droppedLinksCount":`...)
		dst = strconv.AppendInt(dst, int64(s.lostLinks), 10)
	}
	if s.failed {
		dst = append(dst, `,"status":{"code":2}`...)
	}
	return append(dst, '}')
}

func appendRefJSON(dst []byte, ref SpanRef) []byte {
	dst = append(dst, `"traceId":"`...)
	dst = appendHex(appendHex(dst, ref.traceHi), ref.traceLo)
	dst = append(dst, `","spanId":"`...)
	return append(appendHex(dst, ref.span), '"')
}

// hexPairs maps each byte to its two hexadecimal digits. IDs are a large part of a span, and
// encoding/hex is slower because it produces one digit at a time.
var hexPairs = func() (pairs [256]uint16) {
	for b := range pairs {
		pairs[b] = binary.BigEndian.Uint16(hex.AppendEncode(nil, []byte{byte(b)}))
	}
	return pairs
}()

func appendHex(dst []byte, word uint64) []byte {
	digits := func(w uint64) uint64 {
		return uint64(hexPairs[byte(w>>24)])<<48 | uint64(hexPairs[byte(w>>16)])<<32 |
			uint64(hexPairs[byte(w>>8)])<<16 | uint64(hexPairs[byte(w)])
	}
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(dst, digits(word>>32)), digits(word))
}

// appendAttrsJSON appends attrs as JSON objects. If ownKeys is true, the keys are constants of this
// package and are not checked for characters that need escaping.
func appendAttrsJSON(dst []byte, attrs []attr, ownKeys bool) []byte {
	for i := range attrs {
		a := &attrs[i]
		if i > 0 {
			dst = append(dst, ',')
		}
		if ownKeys {
			dst = append(append(append(dst, `{"key":"`...), a.key...), '"')
		} else {
			dst = appendStringJSON(append(dst, `{"key":`...), a.key)
		}
		switch a.typ {
		case attrBool:
			dst = strconv.AppendBool(append(dst, `,"value":{"boolValue":`...), a.num != 0)
		case attrFloat:
			dst = append(append(dst, `,"value":{"doubleValue":`...), a.String()...)
		case attrInt:
			dst = append(strconv.AppendInt(append(dst, `,"value":{"intValue":"`...), a.num, 10), '"')
		default:
			dst = appendStringJSON(append(dst, `,"value":{"stringValue":`...), a.text)
		}
		dst = append(dst, `}}`...)
	}
	return dst
}

// escaped marks the bytes that cannot be copied verbatim into a JSON string.
var escaped = func() (is [256]bool) {
	for c := range is {
		is[c] = c < ' ' || c > '~' || c == '"' || c == '\\'
	}
	return is
}()

func appendStringJSON(dst []byte, text string) []byte {
	for i := range len(text) {
		if escaped[text[i]] {
			quoted, _ := json.Marshal(text) // marshaling a string cannot fail
			return append(dst, quoted...)
		}
	}
	dst = append(dst, '"')
	dst = append(dst, text...)
	return append(dst, '"')
}
