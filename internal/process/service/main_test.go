package service

import (
	"fmt"
	"os"
	"testing"
)

// TestMain makes this program the child that some tests start.
func TestMain(m *testing.M) {
	role := os.Getenv(childEnv)
	switch {
	case os.Getenv(roleEnv) != "":
		report(os.Getenv(roleEnv))
	case role == "grandchild":
		n, err := currentNiceness()
		fmt.Println("grandchild", n, err)
	case role != "":
		child()
	default:
		os.Exit(m.Run())
	}
}
