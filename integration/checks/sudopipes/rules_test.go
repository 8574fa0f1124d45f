// Package sudopipes checks the commands that the manual and the programs give to operators.
//
// No pipeline may run sudo twice on one machine: before 0.2.15, both processes of sudo-rs read the
// password from the terminal at once, and reject it. And ssh must stay outside sudo, because root
// lacks the operator's keys, agent and known hosts.
package sudopipes

import (
	"maps"
	"regexp"
	"strings"
	"testing"
)

const twoSudos, sshUnderSudo = "a pipeline runs sudo twice on one machine", "ssh runs under sudo"

var (
	continuation = regexp.MustCompile(`(?:\\|(\|)) *\n`)
	// shellToken takes a quote only at the start of a word or value, because messages also have apostrophes.
	shellToken = regexp.MustCompile(`'[^']*'|"[^"]*"|\|\||&&|[|;\n(){}` + "`" + `]|(?:='[^']*'|[^\s|;(){}` + "`])+")

	sudoSSH      = regexp.MustCompile(`\bsudo(?: +-\S+(?: +[\w-]+)??)* +(?:ssh|scp) `)
	sudoShellSSH = regexp.MustCompile(`\bsudo [^|;&\n]*-\w*c +(?:'(?:[^']*[|;&(\n])?|"(?:[^"]*[|;&(\n])?) *(?:ssh|scp) `)
)

// violation returns the rule that shell text breaks; "" if there is none. The text may include prose.
func violation(text string) string {
	text = continuation.ReplaceAllString(text, "$1 ")
	if sudoSSH.MatchString(text) || sudoShellSSH.MatchString(text) {
		return sshUnderSudo
	}

	s := scanner{tokens: shellToken.FindAllString(text, -1)}
	for len(s.tokens) > 0 { // prose may close a bracket that it hasn't opened
		s.list("")
	}
	if s.foundTwo {
		return twoSudos
	}
	return ""
}

// machines are those on which sudo runs. Each is named by the ssh command that leads there.
type machines map[string]bool

type scanner struct {
	tokens   []string
	foundTwo bool
}

// list reads commands that start on the machine here, up to a closing bracket.
func (s *scanner) list(here string) machines {
	all, pipeline, stage := machines{}, machines{}, machines{}
	machine, inSSH := here, false
	endStage := func() {
		for m := range stage {
			s.foundTwo = s.foundTwo || pipeline[m]
			pipeline[m], all[m] = true, true
		}
		stage, machine, inSSH = machines{}, here, false
	}

	for len(s.tokens) > 0 {
		token := s.tokens[0]
		s.tokens = s.tokens[1:]

		switch token {
		case "|":
			endStage()
		case ";", "&&", "||", "\n", "`":
			endStage()
			pipeline = machines{}
		case "(", "{":
			maps.Copy(stage, s.list(machine))
		case ")", "}":
			endStage()
			return all
		case "sudo":
			stage[machine] = true
		case "ssh":
			machine, inSSH = machine+" ssh", true
		default:
			if isQuoted := len(token) > 1 && strings.ContainsAny(token[:1], `'"`); isQuoted {
				maps.Copy(stage, s.quoted(token[1:len(token)-1], machine))
			} else if inSSH {
				machine += " " + token
			}
		}
	}
	endStage()
	return all
}

// quoted reads the argument of sh -c or ssh.
func (s *scanner) quoted(text, machine string) machines {
	inner := scanner{tokens: shellToken.FindAllString(text, -1)}
	all := inner.list(machine)
	s.foundTwo = s.foundTwo || inner.foundTwo
	return all
}

func TestViolation(t *testing.T) {
	for text, want := range map[string]string{
		"sudo a | sudo sh":                      twoSudos,
		"sudo a|b|sudo -u x c":                  twoSudos,
		"sudo a \\\n  --flag | sudo b":          twoSudos,
		"sudo a |\n  sudo b":                    twoSudos,
		"(echo; sudo a; echo) | sudo b":         twoSudos,
		"sudo a 'x;y' --z='x;y' 2>&1 | sudo b":  twoSudos,
		"1) If it isn't there: sudo a | sudo b": twoSudos,
		"ssh h 'sudo a | sudo b'":               twoSudos,
		"ssh h sudo a | ssh h sudo b":           twoSudos,

		"sudo ssh h a":                  sshUnderSudo,
		"a | sudo -u x -E ssh h b":      sshUnderSudo,
		"sudo scp a h:":                 sshUnderSudo,
		"sudo sh -c 'a | ssh h b'":      sshUnderSudo,
		"sudo bash -ec \"\nssh h b\n\"": sshUnderSudo,

		"sudo sh -c 'a | sh'":             "",
		"sudo sh -c 'a | b' | ssh h c":    "",
		"sudo a && sudo b || sudo c":      "",
		"sudo a\necho | sudo b":           "",
		"(sudo a; sudo b) | c":            "",
		"sudo a | ssh h sudo b":           "",
		"ssh old sudo a | sudo b":         "",
		"ssh g sudo a | ssh h 'sudo b'":   "",
		"sudo ufw allow ssh && sudo a":    "",
		"run `sudo a | b`, then `sudo c`": "",
	} {
		if got := violation(text); got != want {
			t.Errorf("violation(%q) = %q; want %q", text, got, want)
		}
	}
}
