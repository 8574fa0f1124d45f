package workloadscmd

import (
	"fmt"
	"slices"
	"strings"

	"kineshim/proto"
)

// workloadTitle names the workload, such as "Deployment shop/till".
func workloadTitle(w *proto.WorkloadForecast) string {
	return fmt.Sprintf("%s %s/%s", w.GetKind(), w.GetNamespace(), w.GetName())
}

// workloadOutcome is the outcome, with its reason, obstacles, data and warnings.
func workloadOutcome(w *proto.WorkloadForecast) string {
	text := w.GetOutcome()
	if w.GetReason() != "" {
		text += " (" + w.GetReason() + ")"
	}
	if len(w.GetObstacles()) > 0 {
		text += ", but " + strings.Join(w.GetObstacles(), ", and ")
	}
	if w.GetDataReason() != "" {
		text += "; data " + w.GetData()
		if !slices.Contains(w.GetObstacles(), w.GetDataReason()) {
			text += " (" + w.GetDataReason() + ")"
		}
	}
	for _, warning := range w.GetWarnings() {
		text += "; warning: " + warning
	}
	return text
}
