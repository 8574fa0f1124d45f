package proto

import (
	"fmt"
	"slices"
	"strings"
)

// Title names the workload, such as "Deployment shop/till".
func (w *WorkloadForecast) Title() string {
	return fmt.Sprintf("%s %s/%s", w.GetKind(), w.GetNamespace(), w.GetName())
}

// Fate is the outcome, with its reason, obstacles, data and warnings.
func (w *WorkloadForecast) Fate() string {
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
