package main

import (
	"io"
	"time"

	"kineshim/internal/pki"
)

// app is one invocation of shimctl.
type app struct {
	stdin          io.Reader
	stdout, stderr io.Writer
	// sockets are the values of --socket; socketPaths adds the defaults.
	sockets []string
	timeout time.Duration
	// credentials is the file for access to other machines. nodes override the addresses in it.
	credentials string
	nodes       []string
	// remote has the file's credentials; nil: control sockets are used.
	remote  *pki.Credentials
	service serviceState
	// printsJSON means that text from the nodes is passed through unchanged.
	printsJSON bool
}

// onlyHere annotates commands that are about this machine or a file. They don't need the
// credentials that the environment names, which may have expired.
const onlyHere = "only here"
