// Package explore searches every placement of a few faults in a model of the cluster, which runs
// the real packages record, state and decide. It has only tests; run them with make explore.
// DESIGN.md describes the model, and what it leaves out.
package explore
