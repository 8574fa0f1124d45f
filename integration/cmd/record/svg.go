package main

import (
	"fmt"
	"html"
	"slices"
	"strings"
	"time"
	"unicode"
)

// The layout, in pixels. Common monospace fonts need at most 8 pixels a column at this size.
const (
	columnWidth = 8
	rowHeight   = 18
	margin      = 14
	gap         = 8

	clientColumns   = 39
	operatorColumns = 64
)

// hold is how long the complete picture stays before the animation repeats.
const hold = 5 * time.Second

// style shows all lines, unless the viewer animates them. The delay makes the complete picture the
// first frame too, which is the one that previews show.
const style = `text{font:13px ui-monospace,Menlo,Consolas,"DejaVu Sans Mono",monospace;white-space:pre;fill:#c9d1d9}
rect{fill:#161b22;stroke:#30363d}
.title{fill:#8b949e}.command{fill:#79c0ff}.kill{fill:#ff7b72;font-weight:bold}.pause{fill:#f2cc60;font-weight:bold}
text{animation:%.3fs step-end 1s infinite}
@media (prefers-reduced-motion:reduce){text{animation:none!important}}
`

const description = "A client writes keys while the primary, node1, is killed. After a short pause, " +
	"the writes continue, and node2 is the primary."

// A picture is an SVG image under construction. It has no scripts, so that it plays in an img element.
type picture struct {
	start time.Time
	loop  time.Duration

	keyframes, body strings.Builder
	animations      int
}

// render draws two terminals side by side. Each line appears at the time at which it was printed.
func render(client, operator []line) (string, error) {
	if err := checkLines(client, clientColumns); err != nil {
		return "", err
	}
	if err := checkLines(operator, operatorColumns); err != nil {
		return "", err
	}

	all := slices.Concat(client, operator)
	slices.SortFunc(all, func(a, b line) int { return a.at.Compare(b.at) })
	p := &picture{start: all[0].at, loop: all[len(all)-1].at.Sub(all[0].at) + hold}

	left, right := spaced(client), spaced(operator)
	height := (max(len(left), len(right))+2)*rowHeight + 2*margin
	leftWidth := clientColumns*columnWidth + 2*margin
	rightWidth := operatorColumns*columnWidth + 2*margin
	p.drawTerminal("A client", left, afterLongestPause(left), 0, leftWidth, height)
	p.drawTerminal("The operator", right, -1, leftWidth+gap, rightWidth, height)

	const frame = `<svg xmlns="http://www.w3.org/2000/svg" width="%[1]d" height="%[2]d" viewBox="0 0 %[1]d %[2]d"` +
		` role="img" xml:space="preserve">` + "\n<title>%[3]s</title>\n<style>\n%[4]s%[5]s</style>\n%[6]s</svg>\n"
	return fmt.Sprintf(frame, leftWidth+gap+rightWidth, height, description,
		fmt.Sprintf(style, p.loop.Seconds()), &p.keyframes, &p.body), nil
}

// checkLines refuses lines that would be cut off, break the XML, or show a path of this machine.
func checkLines(lines []line, columns int) error {
	for _, l := range lines {
		switch {
		case strings.Contains(strings.ReplaceAll(l.text, " "+keyPrefix+" ", ""), "/"):
			return fmt.Errorf("%q may show a path of this machine", l.text)
		case strings.ContainsFunc(l.text, unicode.IsControl):
			return fmt.Errorf("%q has a control character", l.text)
		case len([]rune(l.text)) > columns:
			return fmt.Errorf("%q is wider than its terminal's %d columns", l.text, columns)
		}
	}
	return nil
}

// spaced puts an empty line between commands.
func spaced(lines []line) []line {
	var rows []line
	for i, l := range lines {
		if i > 0 && l.isCommand() {
			rows = append(rows, line{at: l.at})
		}
		rows = append(rows, l)
	}
	return rows
}

// afterLongestPause returns the index of the line that ends the longest pause in a command's output.
func afterLongestPause(lines []line) int {
	index, longest := -1, time.Duration(0)
	for i := 1; i < len(lines); i++ {
		pause := lines[i].at.Sub(lines[i-1].at)
		if pause > longest && !lines[i-1].isCommand() {
			index, longest = i, pause
		}
	}
	return index
}

func (p *picture) drawTerminal(title string, rows []line, highlighted, x, width, height int) {
	fmt.Fprintf(&p.body, `<rect x="%d" width="%d" height="%d" rx="6"/>`+"\n", x, width, height)
	fmt.Fprintf(&p.body, `<text x="%d" y="%d" class="title">%s</text>`+"\n", x+margin, 2*margin, title)

	for i, l := range rows {
		class := "output"
		switch {
		case l.text == "":
			continue
		case i == highlighted:
			class = "pause"
		case strings.HasPrefix(l.text, prompt+"kill "):
			class = "kill"
		case l.isCommand():
			class = "command"
		}

		y := 2*margin + (i+2)*rowHeight
		fmt.Fprintf(&p.body, `<text x="%d" y="%d" class="%s" style="animation-name:%s">%s</text>`+"\n",
			x+margin, y, class, p.appearAt(l.at), html.EscapeString(l.text))
	}
}

// appearAt adds an animation that hides an element until that time of each loop, and returns its name.
func (p *picture) appearAt(at time.Time) string {
	p.animations++
	name := fmt.Sprintf("a%d", p.animations)
	percent := 100 * at.Sub(p.start).Seconds() / p.loop.Seconds()
	fmt.Fprintf(&p.keyframes, "@keyframes %s{0%%{opacity:0}%.2f%%{opacity:1}}\n", name, percent)
	return name
}
