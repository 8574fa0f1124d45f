// Package pgenv hides PostgreSQL's variables from our own connections, and keeps them for users'
// databases and programs. The driver reads them whenever it parses a connection string, and has no
// option to ignore them.
package pgenv

import (
	"os"
	"slices"
	"strings"
)

// hidden has the assignments that Hide has removed.
var hidden []string

// Hide unsets all PG* variables, for this process and its children. Call it at the start of main.
func Hide() {
	for _, assignment := range os.Environ() {
		name, _, _ := strings.Cut(assignment, "=")
		if strings.HasPrefix(name, "PG") {
			hidden = append(hidden, assignment)
			os.Unsetenv(name) // it can't fail on Linux
		}
	}
}

// Reveal sets the hidden variables again while parse reads the address of a user's database. That
// affects the whole process, which must open no other connection meanwhile. So it is for shimctl only.
func Reveal[T any](parse func(address string) (T, error), address string) (T, error) {
	for _, assignment := range hidden {
		name, value, _ := strings.Cut(assignment, "=")
		os.Setenv(name, value) // it has been set before, so it is valid
		defer os.Unsetenv(name)
	}
	return parse(address)
}

// Environ is os.Environ with the hidden variables. It is for programs that may connect to a user's
// own database, such as hooks.
func Environ() []string { return slices.Concat(hidden, os.Environ()) }
