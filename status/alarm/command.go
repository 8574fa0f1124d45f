package alarm

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os/exec"

	"kineshim/internal/process/pgenv"
	"kineshim/internal/process/procgroup"
)

// command is a program with its arguments. It gets the message as JSON on its standard input, and
// the parts that a script needs most in its environment. No shell reads any of them.
type command []string

// send runs the command. It and its children are killed when ctx is canceled, and the children also
// when the command exits.
func (c command) send(ctx context.Context, msg Message) error {
	input, err := json.Marshal(msg)
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, c[0], c[1:]...)
	out := procgroup.Output{Limit: maxOutput}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader(input), &out, &out
	cmd.Env = append(pgenv.Environ(), "KINESHIM_ALARM="+string(msg.Kind), "KINESHIM_STATE="+msg.State,
		"KINESHIM_HEADLINE="+msg.Headline, "KINESHIM_SITE="+msg.Site,
		"KINESHIM_TEXT="+msg.Text, "KINESHIM_NODE="+msg.Node, "KINESHIM_CLUSTER="+msg.Cluster)
	switch err = procgroup.Run(cmd); {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return fmt.Errorf("%s was killed: %w", c[0], ctx.Err())
	case out.String() != "":
		return &deliveryError{summary: fmt.Sprintf("%s: %v", c[0], err), detail: line(out.String())}
	}
	return fmt.Errorf("%s: %w", c[0], err)
}

// maxOutput limits how much of a command's output is kept, in bytes.
const maxOutput = 500
