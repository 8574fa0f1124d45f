// Package doctor runs the checks of `shimctl doctor`. It examines the machine of a data node, and
// changes nothing.
//
// Each group of checks has its own file, whose functions turn facts into conditions (package
// finding). Packages probe and access gather the facts: Local returns the probes of this machine,
// and tests use fakes. The checks of k3s and k0s are in packages kubecheck and podnetwork. Checks
// that wait for something run concurrently, each with a time limit.
//
// Package longhorn checks a Longhorn installation, and bugreport collects the archive of shimctl report.
package doctor
