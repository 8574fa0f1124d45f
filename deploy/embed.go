// Package deploy embeds the installed files that shimctl quotes.
package deploy

import _ "embed"

// Alerts has the rules for Prometheus, as YAML.
//
//go:embed prometheus/alerts.yaml
var Alerts []byte

// Dashboard is for Grafana, as JSON.
//
//go:embed prometheus/dashboard.json
var Dashboard []byte
