// Package nodemetrics provides a data node's Prometheus metrics. Most are read from a Sample when
// Prometheus scrapes the node; durations are measured as they happen.
//
// docs/reference/metrics.md is generated from the list in table.go: go test ./status/monitor/nodemetrics
// -update
package nodemetrics
