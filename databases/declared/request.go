// Package declared lets a labeled Secret ask for a database. It is root's side: it reads the Secrets with the
// admin's credentials, passes each request to the primary, which decides, and writes the answer to Kubernetes.
// It keeps no state, so both servers can run it at once, and it may be killed at any time.
package declared

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"

	"kineshim/internal/config"
	pb "kineshim/proto"
	"kineshim/workloads/kube"
)

const (
	// Label, with the value true, makes a Secret a request.
	Label = "kineshim/database"
	// These annotations describe the database. The default name is the Secret's.
	NameAnnotation       = "kineshim/database-name"
	ExtensionsAnnotation = "kineshim/database-extensions"
	LocaleAnnotation     = "kineshim/database-locale"

	// targetSuffix is appended to a request's name, for the Secret with the credentials.
	targetSuffix = "-app"
	// maxAnnotationBytes fits some dozens of extensions, and maxPasswordBytes more than any valid password.
	maxAnnotationBytes, maxPasswordBytes = 512, 256
	// maxPerNamespace limits the work that one namespace can cause. The oldest requests count.
	maxPerNamespace = 20
)

var secrets = kube.Resource{API: "/api/v1", Plural: "secrets"}

// request is what is needed of a Secret. Its size is limited, whatever the Secret's is.
type request struct {
	namespace, name string
	uid             types.UID
	created         time.Time
	// active is false without the label, with the value false, and during the Secret's deletion.
	active bool

	database, locale string
	extensions       []string
	password         []byte
	// problem is why it isn't passed to the primary.
	problem string
	// rank is its position in its namespace, from 0.
	rank int
}

// UnmarshalJSON reads a Secret, or only its metadata.
func (r *request) UnmarshalJSON(text []byte) error {
	var s core.Secret
	if err := json.Unmarshal(text, &s); err != nil {
		return err
	}
	label, labeled := s.Labels[Label]
	*r = request{
		namespace: s.Namespace, name: s.Name, uid: s.UID, created: s.CreationTimestamp.Time,
		active:  labeled && label != "false" && s.DeletionTimestamp == nil,
		problem: problemOf(&s),
	}

	annotation := func(key string) string {
		value := s.Annotations[key]
		return strings.Clone(strings.TrimSpace(value[:min(len(value), maxAnnotationBytes)]))
	}
	r.database = strings.ToValidUTF8(cmp.Or(annotation(NameAnnotation), s.Name), "")
	r.locale = annotation(LocaleAnnotation)
	r.extensions = strings.Fields(strings.ReplaceAll(annotation(ExtensionsAnnotation), ",", " "))

	password := s.Data["password"]
	r.password = slices.Clone(password[:min(len(password), maxPasswordBytes)])
	return nil
}

// problemOf refuses what it doesn't understand: after a typo, the database would have the wrong name or locale
// permanently.
func problemOf(s *core.Secret) string {
	if s.Labels[Label] != "true" {
		return fmt.Sprintf(`the label %s must be "true": the database's name goes into the annotation %s`,
			Label, NameAnnotation)
	}
	if limit := validation.DNS1123SubdomainMaxLength - len(targetSuffix); len(s.Name) > limit {
		return fmt.Sprintf("the Secret's name is too long: the limit is %d characters", limit)
	}

	known := []string{NameAnnotation, ExtensionsAnnotation, LocaleAnnotation}
	for _, key := range slices.Sorted(maps.Keys(s.Annotations)) {
		switch {
		case !strings.HasPrefix(key, "kineshim/"):
		case !slices.Contains(known, key):
			return fmt.Sprintf("the annotation %s is unknown: use %s", key, strings.Join(known, ", "))
		case len(s.Annotations[key]) > maxAnnotationBytes:
			return fmt.Sprintf("the annotation %s is too long: the limit is %d bytes", key, maxAnnotationBytes)
		}
	}
	return ""
}

func (r request) target() string { return r.name + targetSuffix }

// listRequests returns those in a namespace, or with "" in all, without their passwords.
func listRequests(ctx context.Context, admin *kube.Client, namespace string) ([]request, error) {
	all, err := kube.List[request](ctx, admin, secrets.In(namespace), kube.Selector{Labels: Label, MetadataOnly: true})
	return slices.DeleteFunc(all, func(r request) bool { return !r.active }), err
}

// queue returns the requests to handle, in an order in which namespaces take turns, the allowed ones first. Of
// those beyond a namespace's limit it keeps one, whose refusal speaks for all.
func queue(all []request, permission *pb.DatabasePermission) []request {
	allows := config.DatabaseRequests{Namespaces: permission.GetNamespaces()}.Allows
	slices.SortFunc(all, func(a, b request) int {
		return cmp.Or(a.created.Compare(b.created), cmp.Compare(a.namespace, b.namespace), cmp.Compare(a.name, b.name))
	})

	var allowed, others []request
	count := map[string]int{}
	for _, r := range all {
		r.rank = count[r.namespace]
		count[r.namespace]++
		if r.rank > maxPerNamespace {
			continue
		}

		if !allows(r.namespace) {
			r.problem = "the namespace may not ask for databases: root can change that with shimctl database allow " +
				r.namespace
			others = append(others, r)
			continue
		}
		if r.rank == maxPerNamespace {
			r.problem = fmt.Sprintf("the namespace has over %d labeled Secrets, so this one and all newer ones are "+
				"ignored: delete some", maxPerNamespace)
		}
		allowed = append(allowed, r)
	}

	byRank := func(a, b request) int { return cmp.Compare(a.rank, b.rank) }
	slices.SortStableFunc(allowed, byRank)
	slices.SortStableFunc(others, byRank)
	return append(allowed, others...)
}
