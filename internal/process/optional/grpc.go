package optional

import (
	"context"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Registrar registers services that belong to the part. While it is left out, their calls fail with
// FailedPrecondition.
func (p *Part) Registrar(server grpc.ServiceRegistrar) grpc.ServiceRegistrar {
	return registrar{part: p, server: server}
}

type registrar struct {
	part   *Part
	server grpc.ServiceRegistrar
}

func (r registrar) RegisterService(original *grpc.ServiceDesc, implementation any) {
	desc := *original
	desc.Methods, desc.Streams = slices.Clone(desc.Methods), slices.Clone(desc.Streams)

	for i, method := range original.Methods {
		desc.Methods[i].Handler = func(
			service any, ctx context.Context, decode func(any) error, interceptor grpc.UnaryServerInterceptor,
		) (response any, err error) {
			if !r.part.Do(func() { response, err = method.Handler(service, ctx, decode, interceptor) }) {
				return nil, r.refuse()
			}
			return response, err
		}
	}

	for i, stream := range original.Streams {
		desc.Streams[i].Handler = func(service any, s grpc.ServerStream) (err error) {
			if !r.part.Do(func() { err = stream.Handler(service, s) }) {
				return r.refuse()
			}
			return err
		}
	}

	r.server.RegisterService(&desc, implementation)
}

func (r registrar) refuse() error { return status.Error(codes.FailedPrecondition, r.part.Refusal()) }
