package addons

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
)

// enabledBefore is what release 0.6.0 writes.
const enabledBefore = `deployment:
  replicas: 2
topologySpreadConstraints:
  - maxSkew: 1
    topologyKey: kubernetes.io/hostname
    whenUnsatisfiable: DoNotSchedule
    labelSelector:
      matchLabels:
        app.kubernetes.io/name: traefik
    nodeTaintsPolicy: Honor
    matchLabelKeys:
      - pod-template-hash
`

const wantArgument = "--providers.providersThrottleDuration=100ms"

// places has each place for an operator's values.
var places = map[string]func(chart, config *helmObject, values object){
	"the chart's valuesContent":  func(chart, _ *helmObject, v object) { chart.Spec.ValuesContent = asYAML(v) },
	"the chart's values":         func(chart, _ *helmObject, v object) { chart.Spec.Values = v },
	"the chart's set":            func(chart, _ *helmObject, v object) { chart.Spec.Set = v },
	"the config's valuesContent": func(_, config *helmObject, v object) { config.Spec.ValuesContent += asYAML(v) },
	"the config's values":        func(_, config *helmObject, v object) { config.Spec.Values = v },
}

func asYAML(values object) (text string) {
	for key, value := range values {
		encoded, _ := json.Marshal(value)
		text += key + ": " + string(encoded) + "\n"
	}
	return text
}

// Whatever the operator has set, and wherever, it stays in effect. The argument is added or
// printed, unless the operator has a throttle, and a second run changes nothing.
func TestPlanTraefik_Throttle(t *testing.T) {
	const ownThrottle = "--providers.providersthrottleduration=5s"
	for name, tc := range map[string]struct {
		values       object
		adds, prints bool
	}{
		"nothing":          {adds: true},
		"other values":     {values: object{"globalArguments": []any{"--global.checknewversion"}}, adds: true},
		"arguments":        {values: object{"additionalArguments": []any{"--log.level=DEBUG"}}, prints: true},
		"an indexed key":   {values: object{"additionalArguments[0]": "--log.level=DEBUG"}, prints: true},
		"a DaemonSet":      {values: object{"deployment.kind": "DaemonSet"}, prints: true},
		"a throttle":       {values: object{"additionalArguments": []any{ownThrottle}}},
		"a global one":     {values: object{"globalArguments": []any{ownThrottle}}},
		"the printed line": {values: object{"additionalArguments": []any{"--log.level=DEBUG", wantArgument}}},
		"a variable": {values: object{
			"env": []any{object{"name": "TRAEFIK_PROVIDERS_PROVIDERSTHROTTLEDURATION", "value": "5s"}}}},
	} {
		for place, put := range places {
			for site, earlier := range map[string]string{"new": "", "enabled": enabledBefore} {
				t.Run(name+" in "+place+", "+site, func(t *testing.T) {
					chart, config := &helmObject{Metadata: fromManifest("traefik")}, &helmObject{}
					config.Spec.ValuesContent = earlier
					put(chart, config, tc.values)
					requireThrottlePlan(t, chart, config, tc.adds, tc.prints)
				})
			}
		}
	}
}

func requireThrottlePlan(t *testing.T, chart, config *helmObject, adds, prints bool) {
	t.Helper()
	before, err := effectiveValues(chart, config)
	if err != nil {
		t.Fatal(err)
	}

	content, note := planTraefik(chart, config, nil)
	if strings.Contains(note, wantArgument) != prints {
		t.Errorf("the note is %q; want the argument in it: %v", note, prints)
	}
	if content != "" {
		config.Spec.ValuesContent = content
	}

	after, err := effectiveValues(chart, config)
	if err != nil {
		t.Fatal(err)
	}
	for key, value := range before {
		if !reflect.DeepEqual(after[key], value) {
			t.Errorf("%s has changed from %v to %v", key, value, after[key])
		}
	}
	want := before["additionalArguments"]
	if adds {
		want = []any{wantArgument}
	}
	if got := after["additionalArguments"]; !reflect.DeepEqual(got, want) {
		t.Errorf("additionalArguments = %v; want %v", got, want)
	}

	if again, _ := planTraefik(chart, config, nil); again != "" {
		t.Errorf("the second run writes %q", again)
	}
}

func TestPlanTraefik_ThrottleAndEmptyArguments(t *testing.T) {
	for place, put := range places {
		t.Run(place, func(t *testing.T) {
			chart, config := &helmObject{Metadata: fromManifest("traefik")}, &helmObject{}
			put(chart, config, object{"additionalArguments": []any{}})

			overridesOurs := place == "the chart's set" || place == "the config's values"
			requireThrottlePlan(t, chart, config, !overridesOurs, overridesOurs)
		})
	}
}

func TestPlanTraefik_PrintsTheThrottleForValuesThatItCannotEdit(t *testing.T) {
	inSecret := &helmObject{}
	inSecret.Spec.ValuesSecrets = []any{object{"name": "values"}}

	for _, config := range []*helmObject{inSecret, {Metadata: fromManifest("mine")}} {
		content, note := planTraefik(&helmObject{Metadata: fromManifest("traefik")}, config, nil)
		if content != "" || strings.Count(note, wantArgument) != 1 {
			t.Errorf("planTraefik() = %q, %q; want no content, and the argument once", content, note)
		}
	}
}
