package wire

import (
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

const (
	// scatterFrom is the size from which a message is sent in pieces. Copying a smaller one is faster.
	scatterFrom = 4 << 20
	// CopiedBytes is the size up to which a value is copied even then. gRPC doesn't track smaller
	// buffers.
	CopiedBytes = 1 << 10
	// blockBytes is the size of the buffers for all that is copied.
	blockBytes = 256 << 10
)

// scatter encodes a message as a list of buffers that refer to its large values, so that a response
// is in memory once instead of twice. The values must not change until it is sent.
func scatter(m proto.Message) (mem.BufferSlice, error) {
	var s scatterer
	s.message(m.ProtoReflect())
	s.cut()
	return s.buffers, s.err
}

type scatterer struct {
	buffers mem.BufferSlice
	copied  []byte // follows the buffers
	err     error
}

// message appends the fields of m. Their order doesn't matter in protobuf.
func (s *scatterer) message(m protoreflect.Message) {
	rest := m.New()
	m.Range(func(field protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch kind := field.Kind(); {
		case kind == protoreflect.MessageKind && field.IsList():
			for i := range v.List().Len() {
				s.nested(field, v.List().Get(i).Message())
			}
		case kind == protoreflect.MessageKind && !field.IsMap():
			s.nested(field, v.Message())
		case kind == protoreflect.BytesKind && !field.IsList() && len(v.Bytes()) > CopiedBytes:
			s.header(field, len(v.Bytes()))
			s.cut()
			s.buffers = append(s.buffers, mem.SliceBuffer(v.Bytes()))
		default:
			rest.Set(field, v)
		}
		return true
	})
	rest.SetUnknown(m.GetUnknown())
	s.copy(rest)
}

func (s *scatterer) nested(field protoreflect.FieldDescriptor, m protoreflect.Message) {
	size := proto.Size(m.Interface())
	s.header(field, size)
	if size > CopiedBytes {
		s.message(m)
	} else {
		s.copy(m)
	}
}

func (s *scatterer) header(field protoreflect.FieldDescriptor, size int) {
	if cap(s.copied)-len(s.copied) < 2*CopiedBytes {
		s.cut()
		s.copied = make([]byte, 0, blockBytes)
	}
	s.copied = protowire.AppendTag(s.copied, field.Number(), protowire.BytesType)
	s.copied = protowire.AppendVarint(s.copied, uint64(size))
}

func (s *scatterer) copy(m protoreflect.Message) {
	if s.err == nil {
		s.copied, s.err = proto.MarshalOptions{}.MarshalAppend(s.copied, m.Interface())
	}
}

// cut turns what was copied into a buffer.
func (s *scatterer) cut() {
	if n := len(s.copied); n > 0 {
		s.buffers = append(s.buffers, mem.SliceBuffer(s.copied[:n:n]))
		s.copied = s.copied[n:]
	}
}
