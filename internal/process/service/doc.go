// Package service integrates our processes with systemd and the operating system: units,
// notifications to systemd, scheduling priority, capabilities, and the ownership of files.
//
// The service runs as the user that owns its data directory, which the package's installation
// creates for the user named in the unit. If root owns the directory, or it doesn't exist, the
// service runs as root. Commands that root runs, such as `kineshim init`, chown what they create in
// the data directory to its owner. The configuration stays owned by root, so that the service can't
// change it, and is readable for the owner's group.
package service
