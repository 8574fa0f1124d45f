package declared

import (
	"context"
	"strings"

	core "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"kineshim/workloads/kube"
)

const (
	// These are the reasons of the Events.
	Ready, Refused = "DatabaseReady", "DatabaseRefused"
	// maxMessageBytes is Kubernetes' limit for an Event's note.
	maxMessageBytes = 1024
)

var events = kube.Resource{API: "/api/v1", Plural: "events"}

// outcome is the content of a request's Event.
type outcome struct{ reason, message string }

func ready(message string) outcome   { return outcome{Ready, shorten(message)} }
func refused(message string) outcome { return outcome{Refused, shorten(message)} }

func shorten(text string) string {
	return strings.ToValidUTF8(text[:min(len(text), maxMessageBytes)], "")
}

// eventName is the same on both servers and in every run, so a Secret has only one Event.
func (r request) eventName() string { return "kineshim-database." + string(r.uid) }

// record writes the Event if its content has changed, or if Kubernetes has expired it.
func (h Handler) record(ctx context.Context, r request, o outcome) error {
	old, err := find[core.Event](ctx, h.Admin, events.In(r.namespace), r.eventName())
	isRecorded := old != nil && o == outcome{old.Reason, old.Message}
	if err != nil || isRecorded {
		return err
	}

	now := metav1.Now()
	event := core.Event{
		Name: r.eventName(), Namespace: r.namespace,
		InvolvedObject: core.ObjectReference{
			APIVersion: "v1", Kind: "Secret", Namespace: r.namespace, Name: r.name, UID: r.uid,
		},
		Type: core.EventTypeWarning, Reason: o.reason, Message: o.message,
		Source: core.EventSource{Component: kube.FieldManager}, FirstTimestamp: now, LastTimestamp: now, Count: 1,
	}
	if o.reason == Ready {
		event.Type = core.EventTypeNormal
	}

	if old != nil {
		return h.Admin.Patch(ctx, events.In(r.namespace), event.Name, types.MergePatchType, event)
	}
	err = h.Admin.Create(ctx, events.In(r.namespace), "", event)
	if apierrors.IsAlreadyExists(err) { // the other server was faster
		return nil
	}
	return err
}
