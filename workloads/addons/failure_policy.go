package addons

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"kineshim/workloads/kube"
)

// A HelmChartConfig always has a failurePolicy, which overrides the chart's. So it keeps the old one
// when an upgrade of k3s changes the chart's.

// reinstallPolicy uninstalls a release whose upgrade has failed.
const reinstallPolicy = "reinstall"

// CheckFailurePolicy returns a problem if Traefik has the policy reinstall although k3s has chosen
// another one; otherwise nil. It changes nothing.
func CheckFailurePolicy(ctx context.Context, c *kube.Client) (*Problem, error) {
	chart, err := find[helmObject](ctx, c, charts, traefik.name)
	if chart == nil || err != nil {
		return nil, err
	}
	config, err := find[helmObject](ctx, c, chartConfigs, traefik.name)
	if err != nil {
		return nil, err
	}
	return policyProblem(chart, config), nil
}

// policyProblem accepts an operator's other policies, which uninstall nothing. config may be nil.
func policyProblem(chart, config *helmObject) *Problem {
	if !overridesPolicy(chart, config) || config.Spec.FailurePolicy != reinstallPolicy {
		return nil
	}

	policy := chart.Spec.FailurePolicy
	remedy := fmt.Sprintf("set spec.failurePolicy to %s with kubectl -n %s edit helmchartconfig %s", policy, namespace,
		traefik.name)
	if file := manifestOf(config.Metadata); file != "" {
		remedy = fmt.Sprintf("set spec.failurePolicy to %s in the manifest %q in server/manifests, on each server "+
			"that has the file", policy, file)
	} else if hasOutdatedPolicy(chart, config) {
		remedy = "sudo shimctl workloads enable"
	}
	return &Problem{
		Found: fmt.Sprintf("Traefik's HelmChartConfig overrides the chart's failurePolicy %s with %s, so a failed "+
			"upgrade would uninstall Traefik", policy, reinstallPolicy),
		Remedy: remedy,
	}
}

func overridesPolicy(chart, config *helmObject) bool {
	return config != nil && chart.Spec.FailurePolicy != "" && config.Spec.FailurePolicy != chart.Spec.FailurePolicy
}

// hasOutdatedPolicy reports whether the policy differs from the chart's, and was last set by us.
func hasOutdatedPolicy(chart, config *helmObject) bool {
	return overridesPolicy(chart, config) && manifestOf(config.Metadata) == "" &&
		slices.ContainsFunc(config.Metadata.ManagedFields, isOurPolicy)
}

func isOurPolicy(entry metav1.ManagedFieldsEntry) bool {
	if entry.Manager != kube.FieldManager || entry.FieldsV1 == nil {
		return false
	}
	var fields struct {
		Spec object `json:"f:spec"`
	}
	return json.Unmarshal(entry.FieldsV1.GetRawBytes(), &fields) == nil && fields.Spec["f:failurePolicy"] != nil
}
