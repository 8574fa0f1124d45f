package addons

import (
	"fmt"
	"regexp"
	"strings"
)

const (
	// throttleArgument shortens Traefik's pause after each change from 2 s. A rescue changes one
	// EndpointSlice after another, so all but the first would wait that long.
	throttleArgument = "--providers.providersThrottleDuration=100ms"
	// argumentsKey is the only place for it. The chart has no value for the throttle and rejects
	// unknown keys, and k3s may uninstall a chart whose upgrade fails.
	argumentsKey = "additionalArguments"
)

// throttleForm matches the setting as an argument, a variable, or a key in a configuration file.
var throttleForm = regexp.MustCompile(`(?i)providersThrottleDuration`)

func hasThrottle(set object) bool { return throttleForm.MatchString(fmt.Sprint(set)) }

// throttleAdvice returns the lines to append to a note; "" if the values have a throttle.
func throttleAdvice(set object) string {
	if hasThrottle(set) {
		return ""
	}
	return "\nFor Traefik to drop a failed server's pods up to 2 s sooner, add this line to " + argumentsKey +
		" in its values:\n  - " + throttleArgument
}

// ownsArguments reports whether the operator has a list of arguments, which Helm would replace with
// ours. In the places that override valuesContent, even an empty list would replace ours.
func ownsArguments(set object, chart, config *helmObject) bool {
	for _, values := range []object{set, config.Spec.Values, chart.Spec.Set} {
		for key := range values {
			if strings.HasPrefix(key, argumentsKey) { // spec.set has keys with an index
				return true
			}
		}
	}
	return false
}
