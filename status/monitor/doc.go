// Package monitor serves health checks and metrics over plain HTTP, read-only, from data in memory.
// It never blocks.
//
// It links only the standard library, to keep the witness small, and formats the witness's metrics
// itself. A data node's metrics are in nodemetrics.
package monitor
