package declared

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	core "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	"kineshim/databases/appsecret"
	pb "kineshim/proto"
	"kineshim/workloads/kube"
)

// requestTimeout allows for a change of the settings while a member is unreachable.
const requestTimeout = 40 * time.Second

// Handler connects the Secrets of one cluster to its primary.
type Handler struct {
	Admin     *kube.Client
	Databases pb.DatabasesClient
}

// errLater means that the request is in progress, or that somebody else has changed its objects meanwhile.
var errLater = errors.New("try again later")

// HandleAll handles each request once. One that fails doesn't prevent the others, and the first error is
// returned. settled is false if another attempt should follow soon.
func (h Handler) HandleAll(ctx context.Context, permission *pb.DatabasePermission) (settled bool, first error) {
	all, err := listRequests(ctx, h.Admin, "")
	if err != nil {
		return false, err
	}

	settled = true
	for _, r := range queue(all, permission) {
		if ctx.Err() != nil {
			return false, cmp.Or(first, ctx.Err())
		}

		result, err := h.handle(ctx, r)
		if err != nil {
			settled = false
		} else if result != (outcome{}) {
			err = h.record(ctx, r, result) // a quota may forbid Events permanently, so that is no reason to hurry
		}
		if first == nil && err != nil && !errors.Is(err, errLater) {
			first = fmt.Errorf("handle the Secret %s/%s: %w", r.namespace, r.name, err)
		}
	}
	return settled, first
}

// handle returns the zero outcome if the request no longer exists.
func (h Handler) handle(ctx context.Context, listed request) (outcome, error) {
	if listed.problem != "" {
		return refused(listed.problem), nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	// The list may be a minute old. Meanwhile, the request may have been deleted, and its database dropped.
	r, err := find[request](ctx, h.Admin, secrets.In(listed.namespace), listed.name)
	if err != nil || r == nil || !r.active || r.uid != listed.uid {
		return outcome{}, err
	}
	if r.problem != "" {
		return refused(r.problem), nil
	}

	// This precedes the primary's answer, so a write with an outdated password fails on the resourceVersion.
	target, err := find[core.Secret](ctx, h.Admin, secrets.In(r.namespace), r.target())
	if err != nil {
		return outcome{}, err
	}
	if problem := checkTarget(*r, target); problem != "" {
		return refused(problem), nil
	}

	answer, err := h.Databases.Declare(ctx, &pb.DeclareDatabaseRequest{
		Namespace: r.namespace, Name: r.database, Locale: r.locale, Extensions: r.extensions, Password: r.password,
	})
	if err != nil {
		return outcome{}, err
	}
	return h.deliver(ctx, *r, target, answer)
}

// checkTarget returns why the Secret for the credentials must be left alone. target is nil if there is none.
func checkTarget(r request, target *core.Secret) string {
	if target == nil {
		return ""
	}
	_, isRequest := target.Labels[Label]
	writtenFor := target.Annotations[appsecret.Annotation]

	switch {
	case isRequest || writtenFor == "":
		return fmt.Sprintf("the Secret %s exists, and isn't kineshim's: delete it, or rename this one", r.target())
	case writtenFor != r.database:
		return fmt.Sprintf("the Secret %s is for the database %.63q, which keeps its data, and can't be renamed: set %s "+
			"to that name. To use another database instead, delete %[1]s", r.target(), writtenFor, NameAnnotation)
	}
	return ""
}

// deliver writes the credentials. Pods wait for them, so the first write waits until all that was asked for exists.
func (h Handler) deliver(
	ctx context.Context, r request, target *core.Secret, answer *pb.DeclareDatabaseResponse,
) (outcome, error) {
	isReady := answer.Refusal == "" && !answer.Pending
	if answer.Login != nil && (isReady || target != nil) {
		if len(answer.Login.Password) == 0 {
			return refused(fmt.Sprintf("only a hash of the password is stored: root can replace it with "+
				"shimctl database create %s --namespace %s --new-password", r.database, r.namespace)), nil
		}
		if err := h.write(ctx, r, target, answer.Login); err != nil {
			return writeFailure(r, err)
		}
	}

	switch {
	case answer.Pending:
		return outcome{}, errLater
	case answer.Refusal != "":
		return refused(answer.Refusal), nil
	}
	return ready(fmt.Sprintf("the database %s is ready, and its credentials are in the Secret %s",
		r.database, r.target())), nil
}

// write keeps the keys that others have added. The Secret has no owner reference: it must outlast a chart's
// reinstallation, to show a changed name.
func (h Handler) write(ctx context.Context, r request, target *core.Secret, login *pb.DatabaseLogin) error {
	want := core.Secret{
		Name: r.target(), Type: core.SecretTypeBasicAuth, Data: map[string][]byte{},
		Annotations: map[string]string{appsecret.Annotation: r.database, appsecret.RequestAnnotation: r.name},
	}
	differs := target == nil || target.Annotations[appsecret.RequestAnnotation] != r.name
	for key, value := range appsecret.Credentials(login) {
		want.Data[key] = []byte(value)
		differs = differs || string(target.Data[key]) != value
	}

	switch {
	case !differs:
		return nil
	case target == nil:
		return h.Admin.Create(ctx, secrets.In(r.namespace), "", want)
	}
	want.ResourceVersion = target.ResourceVersion
	want.Type = target.Type // it can't be changed
	return h.Admin.Patch(ctx, secrets.In(r.namespace), want.Name, types.MergePatchType, want)
}

// writeFailure never passes on the API server's text, in which an admission policy may quote the credentials.
func writeFailure(r request, err error) (outcome, error) {
	status, answered := errors.AsType[*apierrors.StatusError](err)
	switch {
	case !answered:
		return outcome{}, err
	case apierrors.IsAlreadyExists(err), apierrors.IsConflict(err), apierrors.IsNotFound(err):
		return outcome{}, errLater
	}
	return refused(fmt.Sprintf("the database %s exists, but Kubernetes has refused to write the Secret %s (status %d): "+
		"check that it isn't immutable, and the namespace's quota and admission policies",
		r.database, r.target(), status.Status().Code)), nil
}

// find returns nil if there is no such object.
func find[T any](ctx context.Context, admin *kube.Client, r kube.Resource, name string) (*T, error) {
	object, err := kube.Get[T](ctx, admin, r, name)
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	return object, err
}
