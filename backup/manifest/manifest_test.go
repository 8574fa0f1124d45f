package manifest

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer/cbor"
	"k8s.io/apimachinery/pkg/runtime/serializer/protobuf"
	"k8s.io/apimachinery/pkg/util/yaml"
	"k8s.io/client-go/kubernetes/scheme"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// parse reads documents as kubectl does.
func parse(t *testing.T, text string) (all []*unstructured.Unstructured) {
	t.Helper()
	for d := yaml.NewYAMLToJSONDecoder(strings.NewReader(text)); ; {
		u := &unstructured.Unstructured{}
		err := d.Decode(u)
		if errors.Is(err, io.EOF) {
			return all
		}
		check(t, err)
		all = append(all, u)
	}
}

// encode encodes an object as the API server does: built-in kinds as protobuf, others as JSON.
func encode(t *testing.T, u *unstructured.Unstructured) string {
	t.Helper()
	var b bytes.Buffer
	typed, err := scheme.Scheme.New(u.GroupVersionKind())
	if err != nil {
		check(t, unstructured.UnstructuredJSONScheme.Encode(u, &b))
		return b.String()
	}
	check(t, runtime.DefaultUnstructuredConverter.FromUnstructuredWithValidation(u.Object, typed, true))
	check(t, protobuf.NewSerializer(scheme.Scheme, scheme.Scheme).Encode(typed, &b))
	return b.String()
}

// object returns an object, given "APIVERSION KIND NAME" and its other fields as YAML.
func object(t *testing.T, head, more string) *unstructured.Unstructured {
	t.Helper()
	h := strings.Fields(head)
	u := parse(t, "{apiVersion: "+h[0]+", kind: "+h[1]+", "+more+"}")[0]
	u.SetName(h[2])
	return u
}

func show(t *testing.T, store map[string]string, namespace string, args ...string) (out, notes string, err error) {
	t.Helper()
	s, err := Select(args, namespace)
	if err != nil {
		return "", "", err
	}
	for _, key := range slices.Sorted(maps.Keys(store)) {
		if s.Wants(key) {
			value := []byte(store[key])
			s.Add(key, value)
			clear(value)
		}
	}
	var o, n strings.Builder
	err = s.Write(&o, &n)
	return o.String(), n.String(), err
}

func names(t *testing.T, out string) string {
	t.Helper()
	var all []string
	for _, u := range parse(t, out) {
		all = append(all, u.GetKind()+"/"+u.GetName())
	}
	return strings.Join(all, " ")
}

func cluster(t *testing.T) map[string]string {
	store := map[string]string{
		"/registry/secrets/shop/hidden": "k8s:enc:aescbc:v1:aescbckey-2027-01-08T17:26:25Z:\x00\x1b:secret",
		"/registry/pods/packed/p":       "\x00k8s\x01",
		"/registry/pods/broken/p":       "k8s\x00\xff",
		"/text":                         `{"a": "ü"}`,
		"/binary":                       "\x1b[2J",
	}
	for key, o := range map[string][2]string{
		"namespaces/shop":                  {"v1 Namespace"},
		"minions/shop":                     {"v1 Node"},
		"clusterroles/system:x":            {"rbac.authorization.k8s.io/v1 ClusterRole"},
		"configmaps/shop/prices":           {"v1 ConfigMap"},
		"configmaps/shop/kube-root-ca.crt": {"v1 ConfigMap"},
		"configmaps/shop2/prices2":         {"v1 ConfigMap"},
		"controllers/shop2/old":            {"v1 ReplicationController"},
		"deployments/shop/web":             {"apps/v1 Deployment"},
		"events/shop/e1":                   {"v1 Event"},
		"events/shop/e2":                   {"v1 Event"},
		"leases/shop/l":                    {"coordination.k8s.io/v1 Lease"},
		"ingress/shop/web":                 {"networking.k8s.io/v1 Ingress"},
		"persistentvolumeclaims/shop/data": {"v1 PersistentVolumeClaim"},
		"pods/shop/web-1":                  {"v1 Pod", "metadata: {ownerReferences: [{name: web, controller: true}]}"},
		"secrets/shop/plain":               {"v1 Secret"},
		"serviceaccounts/shop/default":     {"v1 ServiceAccount", "imagePullSecrets: [{name: registry}]"},
		"serviceaccounts/blank/default":    {"v1 ServiceAccount"},
		"configmaps/blank/c":               {"v1 ConfigMap"},
		"services/specs/shop/web":          {"v1 Service", "spec: {selector: {app: web}}"},
		"services/endpoints/shop/web":      {"v1 Endpoints"},
		"services/endpoints/shop/manual":   {"v1 Endpoints"},
		"zoo.example/mice/shop/jerry":      {"zoo.example/v1 Mouse"},
		"zoo.example/services/shop2/feed":  {"zoo.example/v1 Service"},
		"apiextensions.k8s.io/customresourcedefinitions/mice.zoo.example": {
			"apiextensions.k8s.io/v1beta1 CustomResourceDefinition"},
	} {
		store["/registry/"+key] = encode(t, object(t, o[0]+" "+key[strings.LastIndex(key, "/")+1:], o[1]))
	}
	return store
}

func TestSelection_Arguments(t *testing.T) {
	store := cluster(t)
	for _, c := range []struct{ namespace, args, want, wantErr string }{
		{args: "configmap/shop/prices cm/shop/prices", want: "ConfigMap/prices"},
		{args: "ConfigMaps/shop", want: "ConfigMap/kube-root-ca.crt ConfigMap/prices"},
		{args: "deploy/shop/web namespace/shop", want: "Namespace/shop Deployment/web"},
		{args: "deployments.apps/shop", want: "Deployment/web"},
		{args: "node/shop clusterrole/system:x", want: "ClusterRole/system:x Node/shop"},
		{args: "svc/shop ep/shop/web ingress/shop rc/shop2",
			want: "Service/web Ingress/web Endpoints/web ReplicationController/old"},
		{args: "mice/shop", want: "Mouse/jerry"},
		{args: "mouse/shop", want: "Mouse/jerry"},
		{args: "mice.zoo.example/shop/jerry crd/mice.zoo.example",
			want: "CustomResourceDefinition/mice.zoo.example Mouse/jerry"},
		{args: "services.zoo.example/shop2", want: "Service/feed"},
		{args: "/registry/pods/shop/web-1", want: "Pod/web-1"},
		{namespace: "shop", args: "cm/prices no/shop pods", want: "ConfigMap/prices Node/shop Pod/web-1"},
		{namespace: "shop2", args: "cm/prices", wantErr: `nothing matches "cm/prices"`},
		{namespace: "shop2", args: "cm/shop/prices", wantErr: "not in the namespace"},
		{namespace: "sho", wantErr: `nothing matches the namespace "sho"`},
		{args: "services/shop2", wantErr: "nothing matches"},
		{args: "mice.other.example/shop", wantErr: "nothing matches"},
		{args: "secret/shop/hidden", wantErr: `provider "aescbc")`},
		{args: "/registry/secrets/shop/hidden", wantErr: "encryption at rest"},
		{args: "pod/packed", wantErr: "--storage-compression-config"},
		{args: "pod/broken", wantErr: "decode protobuf"},
		{args: "cm", wantErr: "write KIND/"},
		{args: "cm//x", wantErr: "write KIND/"},
		{wantErr: "name an object"},
	} {
		out, _, err := show(t, store, c.namespace, strings.Fields(c.args)...)
		if got := names(t, out); got != c.want || (err != nil) != (c.wantErr != "") ||
			err != nil && !strings.Contains(err.Error(), c.wantErr) {
			t.Errorf("%+v: %q, %v", c, got, err)
		}
	}
}

func TestSelection_Namespace(t *testing.T) {
	out, notes, err := show(t, cluster(t), "shop")
	check(t, err)
	if got, want := names(t, out), "Namespace/shop PersistentVolumeClaim/data ServiceAccount/default Secret/plain "+
		"ConfigMap/prices Service/web Ingress/web Endpoints/manual Mouse/jerry Deployment/web"; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	for _, want := range []string{
		"endpoints that a controller manages (1), events (2), kube-root-ca.crt (1), leases (1), " +
			"objects that a controller owns (1)",
		"shop/data: a claim comes back empty", "backup undelete", "shop/hidden: not printed", "trial cluster",
	} {
		if !strings.Contains(notes, want) {
			t.Errorf("no %q in:\n%s", want, notes)
		}
	}
}

func TestSelection_NamespaceWithoutBlankServiceAccount(t *testing.T) {
	out, _, err := show(t, cluster(t), "blank")
	if check(t, err); names(t, out) != "ConfigMap/c" {
		t.Errorf("got %s", names(t, out))
	}
}

func TestSelection_RawKeys(t *testing.T) {
	store := cluster(t)
	if out, notes, err := show(t, store, "", "/text"); out != store["/text"] || notes != "" || err != nil {
		t.Errorf("text: %q, %q, %v", out, notes, err)
	}
	if out, notes, err := show(t, store, "", "/binary", "/tex"); out != "G1sySg==\n" || err != nil ||
		!strings.Contains(notes, "base64") || !strings.Contains(notes, `nothing matches "/tex"`) {
		t.Errorf("binary: %q, %q, %v", out, notes, err)
	}
}

func TestSelection_RemovesStaleFields(t *testing.T) {
	for _, c := range []struct{ head, stored, want string }{
		{"v1 Service", `metadata: {uid: u, resourceVersion: "1", generation: 2, creationTimestamp: "2026-01-02T03:04:05Z",
			deletionTimestamp: "2026-01-02T03:04:05Z", deletionGracePeriodSeconds: 0, finalizers: [orphan, a.example/b],
			managedFields: [{manager: m}], ownerReferences: [{name: o}], labels: {a: b}},
			spec: {clusterIP: 10.0.0.1, clusterIPs: [10.0.0.1]}, status: {conditions: [{type: t}]}`,
			`metadata: {labels: {a: b}, finalizers: [a.example/b]}, spec: {}`},
		{"v1 Service", `spec: {clusterIP: None, clusterIPs: [None]}`, `spec: {clusterIP: None, clusterIPs: [None]}`},
		{"zoo.example/v1 Service", `spec: {clusterIP: a, big: 9007199254740993}`,
			`spec: {clusterIP: a, big: 9007199254740993}`},
		{"v1 PersistentVolumeClaim", `metadata: {annotations: {pv.kubernetes.io/bind-completed: "yes"}},
			spec: {volumeName: v, resources: {requests: {storage: 1Gi}}}`, `spec: {resources: {requests: {storage: 1Gi}}}`},
		{"v1 PersistentVolume", `spec: {claimRef: {name: c, uid: u, resourceVersion: "1"}}`, `spec: {claimRef: {name: c}}`},
		{"v1 Pod", `spec: {nodeName: n1, containers: [{name: c}]}`, `spec: {containers: [{name: c, resources: {}}]}`},
		{"v1 Secret", `metadata: {annotations: {kubernetes.io/service-account.uid: u}}, data: {token: YQ==, b: Yg==},
			type: kubernetes.io/service-account-token`, `data: {b: Yg==}, type: kubernetes.io/service-account-token`},
		{"batch/v1 Job", `metadata: {labels: {job-name: x}}, spec: {selector: {matchLabels: {controller-uid: u}},
			template: {metadata: {labels: {controller-uid: u, a: b}}}}`,
			`spec: {template: {metadata: {labels: {a: b}}, spec: {containers: null}}}`},
		{"batch/v1 Job", `spec: {manualSelector: true, selector: {matchLabels: {a: b}}}`,
			`spec: {manualSelector: true, selector: {matchLabels: {a: b}},
			template: {metadata: {}, spec: {containers: null}}}`},
		{"apiextensions.k8s.io/v1beta1 CustomResourceDefinition", `spec: {version: v1, versions: [{name: v1}],
			validation: {openAPIV3Schema: {type: object}}, additionalPrinterColumns: [{JSONPath: .a}],
			conversion: {strategy: Webhook, webhookClientConfig: {url: u}, conversionReviewVersions: [v1]}}`,
			`spec: {versions: [{name: v1, schema: {openAPIV3Schema: {type: object}},
			additionalPrinterColumns: [{jsonPath: .a}]}],
			conversion: {strategy: Webhook, webhook: {clientConfig: {url: u}, conversionReviewVersions: [v1]}}}`},
	} {
		out, _, err := show(t, map[string]string{"/k": encode(t, object(t, c.head+" x", c.stored))}, "", "/k")
		check(t, err)
		want := object(t, strings.Replace(c.head, "v1beta1", "v1", 1)+" x", c.want)
		if diff := cmp.Diff(want, parse(t, out)[0]); diff != "" {
			t.Errorf("%s: %s", c.head, diff)
		}
	}
}

func TestSelection_TextSurvivesWithoutControlCharacters(t *testing.T) {
	u, spec := object(t, "zoo.example/v1 Mouse x", ""), map[string]any{}
	for _, s := range []string{
		"\x1b[2J", "a\r\nb\r\n", "\x7f", "\u009b", "a\u0085b", "a\u202eb", "a\n\u202eb\n", "a\u2028b\n", `\u202e`, "\x00",
		"yes", "on", "n", "1:30", "0755", "1e3", "~", "", "<<", "=", "2026-01-02", "\na\n", "  a\nb", "\ta\nb",
		"a\n---\nb\n\n", "a\n\tb \n", "ü😀", "\ufeffa",
	} {
		spec["k"+s], spec[s] = s, []any{s}
	}
	u.Object["spec"], u.Object["tail"] = spec, "last\n\n"
	var asCBOR strings.Builder
	check(t, cbor.NewSerializer(nil, nil).Encode(u, &asCBOR))
	out, _, err := show(t, map[string]string{"/json": encode(t, u), "/cbor": asCBOR.String()}, "", "/json", "/cbor")
	check(t, err)
	if strings.ContainsAny(out, "\x00\x1b\r\x7f\u0085\u009b\u202e") {
		t.Errorf("control characters in %q", out)
	}
	if diff := cmp.Diff([]*unstructured.Unstructured{u, u}, parse(t, out)); diff != "" {
		t.Error(diff)
	}
}
