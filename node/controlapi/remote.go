package controlapi

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"kineshim/internal/pki"
	"kineshim/internal/process/loglimit"
	pb "kineshim/proto"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// operatorHandshakeTimeout limits the handshake of a remote connection. gRPC's default of two
// minutes is too generous for a client that sends nothing.
const operatorHandshakeTimeout = 10 * time.Second

// access is what a remote caller needs in order to call a method.
type access int

const (
	// localOnly is the zero value, so a method that is missing from remoteAccess is refused.
	localOnly access = iota
	readOnly         // any operator's certificate
	readWrite        // a certificate created with --may act
)

// remoteAccess classifies the methods of the Control service. Some are local only because replacing
// a member returns the cluster's keys, and a snapshot contains all of its data. Streams are
// never served remotely.
var remoteAccess = map[string]access{
	pb.Control_Status_FullMethodName:          readOnly,
	pb.Control_History_FullMethodName:         readOnly,
	pb.Control_PreviewForce_FullMethodName:    readOnly,
	pb.Control_PreviewAlone_FullMethodName:    readOnly,
	pb.Control_Promote_FullMethodName:         readWrite,
	pb.Control_SetPaused_FullMethodName:       readWrite,
	pb.Control_RaiseLevel_FullMethodName:      readWrite,
	pb.Control_ServeAlone_FullMethodName:      readWrite,
	pb.Control_Replace_FullMethodName:         localOnly,
	pb.Control_Revoke_FullMethodName:          localOnly,
	pb.Control_Restore_FullMethodName:         localOnly,
	pb.Control_UpgradePostgres_FullMethodName: localOnly,
	pb.Control_Verify_FullMethodName:          localOnly,
	pb.Control_AcceptLoss_FullMethodName:      localOnly,
}

// isOperator accepts the certificates of operators.
func isOperator(id pki.ID) error {
	if id.Role != pki.Viewer && id.Role != pki.Operator {
		return fmt.Errorf("the certificate of %s is not an operator's: create one with kineshim operator", id.Server)
	}
	return nil
}

// operatorOptions authorizes each remote call.
func operatorOptions(revoked func(operator string) (bool, error), log *slog.Logger) []grpc.ServerOption {
	logLimit := loglimit.New(loglimit.EveryMinute) // clients with a certificate can trigger any number of refusals
	refused := func(id pki.ID, method string) {
		line := logLimit.Allow(time.Now(), id.Server, string(id.Role)+" "+method)
		if line.Due {
			log.Warn("refused an operator's request", "operator", line.Source, "role", string(id.Role),
				"method", method, "suppressed", line.Suppressed)
		}
	}
	return []grpc.ServerOption{
		grpc.ConnectionTimeout(operatorHandshakeTimeout),
		grpc.UnaryInterceptor(func(ctx context.Context, request any, info *grpc.UnaryServerInfo,
			handler grpc.UnaryHandler) (any, error) {
			id, err := authorize(ctx, info.FullMethod, revoked)
			writes := remoteAccess[info.FullMethod] == readWrite
			if err == nil && !setOperator(request, id) && writes {
				err = status.Error(codes.PermissionDenied, "not available remotely: the request can't name its operator")
			}
			if err != nil {
				refused(id, info.FullMethod)
				return nil, err
			}
			if writes {
				log.Info("remote operator request", "operator", id.Server, "method", info.FullMethod)
			}
			return handler(ctx, request)
		}),
		grpc.StreamInterceptor(func(_ any, s grpc.ServerStream, info *grpc.StreamServerInfo, _ grpc.StreamHandler) error {
			id, err := authorize(s.Context(), info.FullMethod, revoked)
			if err == nil {
				err = status.Error(codes.PermissionDenied, "not available remotely")
			}
			refused(id, info.FullMethod)
			return err
		}),
	}
}

// authorize returns the caller's ID, and an error if the caller must not use the method.
func authorize(ctx context.Context, method string, revoked func(operator string) (bool, error)) (pki.ID, error) {
	p, _ := peer.FromContext(ctx)
	if p == nil {
		return pki.ID{}, status.Error(codes.Unauthenticated, "no client certificate was presented")
	}
	info, ok := p.AuthInfo.(credentials.TLSInfo)
	if !ok || len(info.State.PeerCertificates) == 0 {
		return pki.ID{}, status.Error(codes.Unauthenticated, "no client certificate was presented")
	}
	id, err := checkOperator(info.State.PeerCertificates[0], revoked)
	switch need := remoteAccess[method]; {
	case err != nil:
		return id, err
	case need == readOnly, need == readWrite && id.Role == pki.Operator:
		return id, nil
	case need == readWrite:
		return id, status.Errorf(codes.PermissionDenied,
			"%s has read-only access: this needs credentials created with --may act", id.Server)
	}
	return id, status.Error(codes.PermissionDenied,
		"this isn't available remotely: run shimctl on the node itself, as root")
}

// checkOperator returns the certificate's owner, and an error if it has expired or is revoked.
func checkOperator(leaf *x509.Certificate, revoked func(operator string) (bool, error)) (pki.ID, error) {
	id, err := pki.IDOf(leaf)
	void, unknown := revoked(id.Server)
	switch {
	case err != nil:
		return id, status.Error(codes.Unauthenticated, err.Error())
	case time.Now().After(leaf.NotAfter): // it can expire while the connection is open
		return id, status.Errorf(codes.Unauthenticated,
			"the certificate of %s expired on %s: create a new one with kineshim operator",
			id.Server, leaf.NotAfter.UTC().Format(time.DateTime))
	case unknown != nil:
		return id, status.Errorf(codes.Unavailable, "can't check whether the credentials of %s are revoked: %v",
			id.Server, unknown)
	case void:
		return id, status.Errorf(codes.Unauthenticated,
			"the credentials of %s are revoked: create new ones under another name with kineshim operator", id.Server)
	}
	return id, nil
}

// VerifyOperator returns nil if the certificate belongs to an operator with at least read access.
func VerifyOperator(c *x509.Certificate, own *pki.Credentials, revoked func(operator string) (bool, error)) error {
	if !own.Trusts(c) {
		return errors.New("the certificate is not from this cluster")
	}
	id, err := checkOperator(c, revoked)
	if err != nil {
		return errors.New(status.Convert(err).Message())
	}
	return isOperator(id)
}

// setOperator overwrites the request's operator field with the authenticated name, so that a caller
// can't put another name into the history. It returns false if the request has no such field.
func setOperator(request any, id pki.ID) bool {
	m, ok := request.(protoreflect.ProtoMessage)
	if !ok {
		return false
	}
	field := m.ProtoReflect().Descriptor().Fields().ByName("operator")
	if field == nil || field.Kind() != protoreflect.StringKind || field.IsList() {
		return false
	}
	m.ProtoReflect().Set(field, protoreflect.ValueOfString(id.Server+" (remote)"))
	return true
}
