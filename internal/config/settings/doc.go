// Package settings keeps the cluster settings: sections of the configuration that an operator sets
// once for all members, together with the content of the files that they name.
//
// Each member stores them in its data directory. They are not part of the cluster record, because
// the witness must not see all of them, and because failover doesn't depend on them.
//
// Only the serving primary gives a section a new Version. The data nodes exchange sections with
// each other, and send the alarms to the witness. For each section, the highest version wins, so
// members converge in whatever order they meet. A removed section stays as an empty one with a
// version. The witness never calls, and sections in its replies are ignored.
//
// A change to a part of a section names the version that it has read. The primary refuses it if
// that has been replaced, so concurrent changes on both servers can't undo each other.
package settings
