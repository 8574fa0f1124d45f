package configcmd

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/internal/cli/termsafe"
	"kineshim/internal/config"
)

func getSections(ctx context.Context, a *command.App, n *client.Node) ([]byte, config.Sections, error) {
	text, err := getSettings(ctx, a, n)
	if err != nil {
		return nil, config.Sections{}, err
	}
	sections, err := config.ParseSections("the cluster settings", text)
	if len(sections.Names) > 0 { // with misread values, the editor can correct them
		err = nil
	}
	return text, sections, err
}

func (o *review) editSettings(ctx context.Context, a *command.App, n *client.Node, _ []string) error {
	text, before, err := getSections(ctx, a, n)
	if err != nil {
		return err
	}
	f, err := os.CreateTemp("", "kineshim-settings-*.yaml")
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	if err = cmp.Or(err, f.Close()); err == nil {
		err = runEditor(a, f.Name())
	}
	if err == nil {
		if err := o.applyEdit(ctx, a, n, before, f.Name()); err != nil {
			return fmt.Errorf("%w\nYour edit is saved. Correct it, and run: shimctl config set %s", err, f.Name())
		}
		if o.dryRun {
			_, err := fmt.Fprintf(a.Stdout, "Your edit is saved in %s.\n", f.Name())
			return err
		}
	}
	return cmp.Or(err, os.Remove(f.Name()))
}

func runEditor(a *command.App, path string) error {
	editor := cmp.Or(os.Getenv("VISUAL"), os.Getenv("EDITOR"))
	for _, name := range []string{"editor", "nano", "vi"} {
		if _, err := exec.LookPath(name); editor == "" && err == nil {
			editor = name
		}
	}
	if editor == "" {
		return exitcode.Errorf(exitcode.Failed, "no editor is installed: set EDITOR, or use shimctl config set")
	}
	cmd := exec.Command("sh", "-c", editor+` "$1"`, "sh", path) // the variables may have arguments
	cmd.Stdin, cmd.Stdout, cmd.Stderr = a.Stdin, termsafe.Raw(a.Stdout), termsafe.Raw(a.Stderr)
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("nothing was changed: %s: %w", editor, err)
	}
	return nil
}

// requireUnchanged keeps an edit from undoing a command that ran while the editor was open.
func requireUnchanged(ctx context.Context, a *command.App, n *client.Node, old config.Sections, names []string) error {
	_, now, err := getSections(ctx, a, n)
	if err != nil {
		return err
	}
	for _, name := range names {
		if now.Text(name) != old.Text(name) {
			return fmt.Errorf("nothing was changed: %s has changed meanwhile: compare with shimctl config get", name)
		}
	}
	return nil
}

// applyEdit sends only the sections that were edited, so that it doesn't undo another operator's
// change of the others.
func (o *review) applyEdit(ctx context.Context, a *command.App, n *client.Node, before config.Sections,
	path string) error {
	text, err := config.Read(path)
	if err != nil {
		return err
	}
	after, err := config.ParseSections(path, text)
	if err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	if len(after.Names) == 0 { // as in kubectl and git; a full disk or a crashed editor may leave that too
		_, err := fmt.Fprintln(a.Stdout, "The edit is canceled, because the file has no settings. "+
			"To remove sections: shimctl config unset")
		return err
	}
	deleted := slices.DeleteFunc(slices.Clone(before.Names), func(name string) bool {
		return slices.Contains(after.Names, name)
	})
	after.Names = slices.DeleteFunc(after.Names, func(name string) bool {
		return slices.Contains(before.Names, name) && after.Text(name) == before.Text(name)
	})
	edited := slices.Concat(after.Names, deleted)
	if err := requireUnchanged(ctx, a, n, before, edited); err != nil {
		return err
	}

	request, err := RequestToSet(after, readNamedFile)
	if err != nil {
		return err
	}
	request.Unset = deleted
	if err := o.approve(ctx, a, n, request); err != nil || o.dryRun {
		return err
	}
	if err := requireUnchanged(ctx, a, n, before, edited); err != nil { // the answer may have taken a long time
		return err
	}
	return ChangeSettings(ctx, a, n, request)
}
