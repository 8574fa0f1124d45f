// Package grpctext keeps each string in a gRPC server's responses on one line. The strings may come
// from other members or clients, and a line feed in one could forge a table row or an instruction.
package grpctext

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"kineshim/internal/cli/termsafe"
)

// DialOptions are for clients that print what they receive as text. JSON needs nothing: there, a
// line feed is escaped.
func DialOptions() []grpc.DialOption {
	return []grpc.DialOption{grpc.WithChainUnaryInterceptor(unary), grpc.WithChainStreamInterceptor(stream)}
}

func unary(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker,
	opts ...grpc.CallOption) error {
	return received(reply, invoke(ctx, method, req, reply, cc, opts...))
}

func stream(ctx context.Context, d *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer,
	opts ...grpc.CallOption) (grpc.ClientStream, error) {
	s, err := open(ctx, d, cc, method, opts...)
	if err != nil {
		return nil, received(nil, err)
	}
	return clientStream{s}, nil
}

type clientStream struct{ grpc.ClientStream }

func (s clientStream) RecvMsg(m any) error { return received(m, s.ClientStream.RecvMsg(m)) }

// received puts each text of the message, or that of the error, on one line.
func received(m any, err error) error {
	if s, ok := status.FromError(err); ok && err != nil {
		p := s.Proto()
		p.Message = termsafe.Line(p.Message)
		return status.ErrorProto(p)
	}
	if m, ok := m.(proto.Message); ok && err == nil {
		fields(m.ProtoReflect())
	}
	return err
}

func fields(m protoreflect.Message) {
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.IsList():
			for l, i := v.List(), 0; i < l.Len(); i++ {
				value(f, l.Get(i), func(v protoreflect.Value) { l.Set(i, v) })
			}
		case f.IsMap():
			v.Map().Range(func(k protoreflect.MapKey, e protoreflect.Value) bool {
				value(f.MapValue(), e, func(e protoreflect.Value) { v.Map().Set(k, e) })
				return true
			})
		default:
			value(f, v, func(v protoreflect.Value) { m.Set(f, v) })
		}
		return true
	})
}

// value changes a field, or an element of one.
func value(f protoreflect.FieldDescriptor, v protoreflect.Value, set func(protoreflect.Value)) {
	switch f.Kind() {
	case protoreflect.StringKind:
		if s := v.String(); s != termsafe.Line(s) {
			set(protoreflect.ValueOfString(termsafe.Line(s)))
		}
	case protoreflect.MessageKind:
		fields(v.Message())
	}
}
