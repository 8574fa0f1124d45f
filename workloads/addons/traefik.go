package addons

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"kineshim/workloads/kube"
)

var (
	charts       = kube.Resource{API: "/apis/helm.cattle.io/v1", Plural: "helmcharts", Namespace: namespace}
	chartConfigs = kube.Resource{API: "/apis/helm.cattle.io/v1", Plural: "helmchartconfigs", Namespace: namespace}
)

// helmObject is what a HelmChart and a HelmChartConfig have in common.
type helmObject struct {
	Metadata metav1.ObjectMeta
	Spec     struct {
		FailurePolicy string
		ValuesContent string
		Values, Set   object
		ValuesSecrets []any
	}
}

func spreadTraefik(ctx context.Context, c *kube.Client) (string, error) {
	chart, err := find[helmObject](ctx, c, charts, traefik.name)
	if err != nil {
		return "", err
	}
	if chart == nil {
		return traefik.absent(ctx, c)
	}
	config, err := find[helmObject](ctx, c, chartConfigs, traefik.name)
	if err != nil {
		return "", err
	}
	running, err := find[appsv1.Deployment](ctx, c, deployments, traefik.name)
	if err != nil {
		return "", err
	}

	spec := object{}
	content, note := planTraefik(chart, config, running)
	if content != "" {
		spec["valuesContent"] = content
	}
	createsConfig := config == nil && content != ""
	if policy := chart.Spec.FailurePolicy; createsConfig && policy != "" {
		// The CRD's default, reinstall, would override the chart's policy. Older CRDs reject retry.
		spec["failurePolicy"] = policy
	}
	if hasOutdatedPolicy(chart, config) {
		spec["failurePolicy"] = chart.Spec.FailurePolicy
		note += fmt.Sprintf(" The failurePolicy of its HelmChartConfig is now %s, like the chart's.",
			chart.Spec.FailurePolicy)
	} else if problem := policyProblem(chart, config); problem != nil {
		note += fmt.Sprintf(" %s: %s.", problem.Found, problem.Remedy)
	}

	switch {
	case len(spec) == 0:
	case createsConfig:
		err = c.Create(ctx, chartConfigs, "", object{"apiVersion": "helm.cattle.io/v1", "kind": "HelmChartConfig",
			"metadata": object{"name": traefik.name}, "spec": spec})
	default:
		err = c.Patch(ctx, chartConfigs, traefik.name, types.MergePatchType,
			object{"metadata": object{"resourceVersion": config.Metadata.ResourceVersion}, "spec": spec})
	}
	if err != nil {
		return "", err
	}
	return note, nil
}

// planTraefik returns the HelmChartConfig's new valuesContent; "" to leave it. config and running
// may be nil. In doubt it changes nothing, because k3s may uninstall a chart whose upgrade fails.
func planTraefik(chart, config *helmObject, running *appsv1.Deployment) (content, note string) {
	const unchanged = "Traefik was left unchanged, because "
	if config == nil {
		config = &helmObject{}
	}
	set, err := effectiveValues(chart, config)
	if err == nil {
		err = obstacle(set)
	}

	advice := throttleAdvice(set)
	switch {
	case err != nil:
		return "", fmt.Sprintf("%s%v.%s", unchanged, err, advice)
	case manifestOf(chart.Metadata) != traefik.name:
		return "", unchanged + "it isn't k3s's own: give it two replicas, on different servers." + advice
	case replicasOf(running) == 0:
		return "", unchanged + "it is scaled to zero."
	}

	add := missingValues(set, running)
	if !hasThrottle(set) && !ownsArguments(set, chart, config) {
		add[argumentsKey], advice = []any{throttleArgument}, ""
	}
	if len(add) == 0 {
		return "", "Traefik's values already set its replicas and their placement." + advice
	}

	text, _ := json.Marshal(add) // plain data; JSON is YAML that fits on one line
	if file := manifestOf(config.Metadata); file != "" {
		return "", fmt.Sprintf("%sk3s resets its HelmChartConfig from the manifest %q in server/manifests. "+
			"Merge this into its valuesContent, on each server that has the file: %s%s", unchanged, file, text, advice)
	}
	if content, err = addValues(config.Spec.ValuesContent, text); err != nil {
		return "", fmt.Sprintf("%s%v. Merge this into the valuesContent of its HelmChartConfig: %s%s",
			unchanged, err, text, advice)
	}
	return content, "Traefik is set to at least two replicas, spread over the nodes, in the HelmChartConfig " +
		"kube-system/traefik. Its pods restart. If you apply your own, keep its deployment.replicas, " +
		"topologySpreadConstraints and additionalArguments." + advice
}

// effectiveValues returns the chart's values by their dotted keys, in the helm controller's order.
func effectiveValues(chart, config *helmObject) (object, error) {
	set := object{}
	for _, o := range []*helmObject{chart, config} {
		if len(o.Spec.ValuesSecrets) > 0 {
			return nil, errors.New("it has values in Secrets: give it two replicas there, on different servers")
		}
		values, err := parseValues(o.Spec.ValuesContent)
		if err != nil {
			return nil, err
		}
		flatten(set, "", values)
		flatten(set, "", o.Spec.Values)
	}
	flatten(set, "", chart.Spec.Set)
	return set, nil
}

// acmeForm matches the settings of an ACME resolver, as values, arguments or variables.
var acmeForm = regexp.MustCompile(`(?i)cert(ificates)?resolvers|[._]acme[._]storage`)

// obstacle returns why the operator's settings rule out a second replica.
func obstacle(set object) error {
	is := func(key, value string) bool { return fmt.Sprint(set[key]) == value }
	switch {
	case acmeForm.MatchString(fmt.Sprint(set)):
		return errors.New("its own ACME client works with one replica only: use cert-manager instead")
	case is("persistence.enabled", "true") || strings.Contains(fmt.Sprint(set), "persistentVolumeClaim"):
		return errors.New("it has a persistent volume, which replicas on two servers may be unable to share")
	case is("deployment.kind", "DaemonSet"):
		return errors.New("it already runs on every node")
	case is("autoscaling.enabled", "true"):
		return errors.New("an autoscaler sets its replicas: set autoscaling.minReplicas to at least 2")
	case is("deployment.replicas", "0"), is("deployment.replicas", "1"), is("deployment.enabled", "false"):
		return errors.New("your values ask for fewer than two replicas: set deployment.replicas to 2")
	}
	for key := range set {
		if key == "hostNetwork" && is(key, "true") || strings.HasSuffix(key, ".hostPort") {
			return errors.New("it uses the node's ports, so two replicas can't share a node: run it as a DaemonSet")
		}
	}
	return nil
}

// missingValues returns the values to add. It overrides none.
func missingValues(set object, running *appsv1.Deployment) object {
	add := object{}
	if set["deployment.replicas"] == nil {
		add["deployment"] = object{"replicas": max(wantReplicas, replicasOf(running))}
	}
	placed := set["topologySpreadConstraints"] != nil
	for key := range set {
		placed = placed || strings.HasPrefix(key, "affinity.podAntiAffinity.")
	}
	if !placed {
		pods := &metav1.LabelSelector{MatchLabels: map[string]string{"app.kubernetes.io/name": traefik.name}}
		if running != nil {
			pods = running.Spec.Selector
		}
		add["topologySpreadConstraints"] = []any{spreadOver(pods)}
	}
	return add
}
