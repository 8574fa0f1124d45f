package main

import (
	"fmt"
	"regexp"
	"strings"
)

// summaries are the lines that apropos shows.
var summaries = map[string]string{
	"kineshim":    "Kubernetes datastore for two servers and a witness",
	"raftwitness": "third voter of kineshim clusters",
	"shimctl":     "show and control a kineshim cluster",
}

var (
	// helpBlock matches a command's help in the reference: its usage line, and the rest.
	helpBlock = regexp.MustCompile("(?s)\n```\n([^\n]+)\n\n(.*?)\n```\n")
	// flagLine matches a flag with its value's name, and the start of its description.
	flagLine = regexp.MustCompile(`^ {2,6}(-\S.*?)(?: {2,}(.*))?$`)
	escapes  = strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, "`", `\(ga`, "~", `\(ti`, "^", `\(ha`)
)

// manPage converts a command reference from testkit/helpdoc to roff.
func manPage(program, reference string) (string, error) {
	blocks := helpBlock.FindAllStringSubmatch(reference, -1)
	if len(blocks) < 2 || summaries[program] == "" {
		return "", fmt.Errorf("the input is not the command reference of a known program: %s", program)
	}
	var b strings.Builder
	fmt.Fprintf(&b, ".TH %s 1 \"\" kineshim\n.nh\n.ad l\n.SH NAME\n%s \\- %s\n", strings.ToUpper(program), program,
		summaries[program])
	fmt.Fprintf(&b, ".SH SYNOPSIS\n.B %s\n[\\fIcommand\\fR] [\\fIflags\\fR]\n.SH DESCRIPTION\n", program)
	writeHelp(&b, blocks[0][2])
	b.WriteString(".SH COMMANDS\n")
	for _, block := range blocks[1:] {
		fmt.Fprintf(&b, ".SS %s\n", escapes.Replace(block[1]))
		writeHelp(&b, block[2])
	}
	b.WriteString(".SH SEE ALSO\n.BR kineshim (1),\n.BR raftwitness (1),\n.BR shimctl (1)\n")
	return b.String(), nil
}

// writeHelp converts one command's help. Paragraphs with indented lines keep their layout.
func writeHelp(b *strings.Builder, help string) {
	for paragraph := range strings.SplitSeq(help, "\n\n") {
		flags, isFlags := strings.CutPrefix(paragraph, "Flags:\n")
		switch {
		case isFlags:
			writeFlags(b, flags)
		case strings.Contains("\n"+paragraph, "\n  "):
			fmt.Fprintf(b, ".PP\n.nf\n%s.fi\n", text(paragraph))
		default:
			fmt.Fprintf(b, ".PP\n%s", text(paragraph))
		}
	}
}

func writeFlags(b *strings.Builder, flags string) {
	for line := range strings.SplitSeq(flags, "\n") {
		if m := flagLine.FindStringSubmatch(line); m != nil {
			fmt.Fprintf(b, ".TP\n\\fB%s\\fR\n", escapes.Replace(m[1]))
			line = m[2]
		}
		b.WriteString(text(strings.TrimSpace(line)))
	}
}

// text returns lines that roff prints as they are, even if they begin with a period.
func text(lines string) string {
	return strings.ReplaceAll("\n"+escapes.Replace(lines), "\n.", "\n\\&.")[1:] + "\n"
}
