package join

import (
	"errors"
	"io"
	"os"
	"testing"
	"testing/synctest"

	"kineshim/testkit/testenv"
)

// Someone who mistypes a token gets an error, though the terminal stays open.
func TestReadToken_ReturnsOnDamagedToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		terminal, typed := io.Pipe()
		go typed.Write([]byte(someToken().String()[:50] + "\n"))
		if _, err := ReadToken(terminal); !errors.Is(err, ErrNoToken) {
			t.Errorf("%v", err)
		}
		typed.Close()
	})
}

// Without a prompt, the command would seem to hang.
func TestAskToken_PromptsAtATerminal(t *testing.T) {
	terminal, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		testenv.Lacks(t, "pseudo-terminals: %v", err)
	}
	defer terminal.Close()
	shown, out := io.Pipe()
	go AskToken(terminal, out)
	question := make([]byte, len("Token: "))
	if _, err := io.ReadFull(shown, question); err != nil || string(question) != "Token: " {
		t.Errorf("%q, %v", question, err)
	}
}
