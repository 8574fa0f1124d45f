// Package pgencode encodes messages and binary values of PostgreSQL's protocol, into a reused buffer.
package pgencode

import (
	"encoding/binary"

	"github.com/jackc/pgx/v5/pgtype"
)

// Buffer builds messages of PostgreSQL's protocol (see "Message Formats" in its manual) in one reused
// buffer. Values are in binary form. An array consists of its number of dimensions, whether it has
// NULLs, the element type, the length, the lower bound, and the elements.
type Buffer struct{ Buf []byte }

// Int16 writes two bytes, without a length.
func (w *Buffer) Int16(v int) { w.Buf = binary.BigEndian.AppendUint16(w.Buf, uint16(v)) }

func (w *Buffer) int32(v int) { w.Buf = binary.BigEndian.AppendUint32(w.Buf, uint32(v)) }

// Int64 writes eight bytes, without a length.
func (w *Buffer) Int64(v int64) { w.Buf = binary.BigEndian.AppendUint64(w.Buf, uint64(v)) }

// Open reserves space for a length, which Close fills in. In a message, a length includes itself;
// in a value, it doesn't.
func (w *Buffer) Open() (at int) {
	w.Buf = append(w.Buf, 0, 0, 0, 0)
	return len(w.Buf)
}

// Close fills in the length that Open has reserved. itself is 4 in a message, and 0 in a value.
func (w *Buffer) Close(at, itself int) {
	binary.BigEndian.PutUint32(w.Buf[at-4:], uint32(len(w.Buf)-at+itself))
}

// Bind begins a Bind of a prepared statement to the unnamed portal. n values must follow, then
// Execute with Bind's result.
func (w *Buffer) Bind(statement string, n int) (at int) {
	w.Buf = append(w.Buf, 'B')
	at = w.Open()
	w.Buf = append(w.Buf, 0)
	w.Buf = append(append(w.Buf, statement...), 0)
	w.Int16(1) // one format for all values
	w.Int16(pgtype.BinaryFormatCode)
	w.Int16(n)
	return at
}

// Execute ends the Bind and executes the portal.
func (w *Buffer) Execute(at int) {
	w.Int16(0) // results in their default format
	w.Close(at, 4)
	w.Buf = append(w.Buf, 'E', 0, 0, 0, 9, 0, 0, 0, 0, 0)
}

// Sync writes a Sync message.
func (w *Buffer) Sync() { w.Buf = append(w.Buf, 'S', 0, 0, 0, 4) }

// Terminate writes a Terminate message.
func (w *Buffer) Terminate() { w.Buf = append(w.Buf, 'X', 0, 0, 0, 4) }

// Null writes NULL.
func (w *Buffer) Null() { w.int32(-1) }

// Bigint writes an int8.
func (w *Buffer) Bigint(v int64) {
	w.int32(8)
	w.Int64(v)
}

// Integer writes an int4.
func (w *Buffer) Integer(v int64) {
	w.int32(4)
	w.int32(int(v))
}

// Sized writes an integer for a column of 4 or 8 bytes.
func (w *Buffer) Sized(v int64, bytes int) {
	if bytes == 4 {
		w.Integer(v)
	} else {
		w.Bigint(v)
	}
}

// Boolean writes a bool.
func (w *Buffer) Boolean(v bool) {
	w.int32(1)
	if v {
		w.Buf = append(w.Buf, 1)
	} else {
		w.Buf = append(w.Buf, 0)
	}
}

// Text writes a text or a bytea.
func (w *Buffer) Text(v string) {
	w.int32(len(v))
	w.Buf = append(w.Buf, v...)
}

// Bytes writes a bytea.
func (w *Buffer) Bytes(v []byte) {
	w.int32(len(v))
	w.Buf = append(w.Buf, v...)
}

// NonZero writes 0 as NULL.
func (w *Buffer) NonZero(v int64) {
	if v == 0 {
		w.Null()
	} else {
		w.Bigint(v)
	}
}

// NonEmpty writes an empty value as NULL, as kine does.
func (w *Buffer) NonEmpty(v []byte) {
	if len(v) == 0 {
		w.Null()
	} else {
		w.Bytes(v)
	}
}

// Array begins an array value of n > 0 elements, which must follow, then EndArray with Array's result.
func (w *Buffer) Array(oid uint32, n int) (at int) {
	at = w.Open()
	w.int32(1)
	w.int32(1) // may have NULLs
	w.int32(int(oid))
	w.int32(n)
	w.int32(1)
	return at
}

// EndArray ends the value that Array has begun.
func (w *Buffer) EndArray(at int) { w.Close(at, 0) }

// Bigints writes a complete array value.
func (w *Buffer) Bigints(v []int64) {
	at := w.Array(pgtype.Int8OID, len(v))
	for _, e := range v {
		w.Bigint(e)
	}
	w.EndArray(at)
}

// BigintArray returns an array as a parameter's value. The caller adds its length.
func BigintArray(v []int64) []byte {
	if len(v) == 0 {
		return []byte{0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, pgtype.Int8OID} // no dimensions
	}
	w := Buffer{Buf: make([]byte, 0, 24+12*len(v))}
	w.Bigints(v)
	return w.Buf[4:]
}
