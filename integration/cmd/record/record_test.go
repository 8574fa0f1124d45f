package main

import (
	"encoding/xml"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func at(milliseconds int64, text string) line {
	return line{at: time.UnixMilli(milliseconds), text: text}
}

type drawing struct {
	Style string `xml:"style"`
	Texts []struct {
		Class string `xml:"class,attr"`
		Style string `xml:"style,attr"`
		Text  string `xml:",chardata"`
	} `xml:"text"`
}

func draw(t *testing.T, client, operator []line) drawing {
	t.Helper()
	image, err := render(client, operator)
	if err != nil {
		t.Fatal(err)
	}

	var d drawing
	if err := xml.Unmarshal([]byte(image), &d); err != nil {
		t.Fatalf("%v in:\n%s", err, image)
	}
	return d
}

func TestRender_KeepsTextAsText(t *testing.T) {
	const text = `  <script>  &amp; "a" 'b' ]]> 5%d é`
	if got := draw(t, []line{at(0, text)}, nil).Texts[1].Text; got != text {
		t.Errorf("the line is %q; want %q", got, text)
	}
}

func TestRender_PlaysAtRealSpeed(t *testing.T) {
	client := []line{at(1500, "$ kv"), at(3500, "one"), at(3800, "two"), at(4700, "three"), at(5000, "four")}
	d := draw(t, client, []line{at(1000, "$ ls"), at(6000, "done")})

	if !strings.Contains(d.Style, "animation:10.000s ") {
		t.Errorf("5 seconds and the hold don't make a loop of 10:\n%s", d.Style)
	}
	percent := map[string]int{"$ ls": 0, "$ kv": 5, "one": 25, "two": 28, "three": 37, "four": 40, "done": 50}
	for _, text := range d.Texts {
		if text.Class == "title" {
			continue
		}

		name := strings.TrimPrefix(text.Style, "animation-name:")
		want := fmt.Sprintf("@keyframes %s{0%%{opacity:0}%d.00%%{opacity:1}}", name, percent[text.Text])
		if !strings.Contains(d.Style, want) {
			t.Errorf("%q lacks %s:\n%s", text.Text, want, d.Style)
		}
		if (text.Class == "pause") != (text.Text == "three") {
			t.Errorf("%q has the class %s; want only the line after the pause highlighted", text.Text, text.Class)
		}
		delete(percent, text.Text)
	}
	if len(percent) > 0 {
		t.Errorf("lines are missing: %v", percent)
	}
}

func TestRender_RefusesUnfitLines(t *testing.T) {
	for text, want := range map[string]string{
		"log: /home/ann/run/a/log":             "path",
		"socket=/var/tmp/x":                    "path",
		"~/kineshim":                           "path",
		"in /demo/ann":                         "path",
		"\x1b[31mred":                          "control character",
		strings.Repeat("x", operatorColumns+1): "wider",
	} {
		fit, unfit := []line{at(0, "$ kv list /demo/ | wc")}, []line{at(0, text)}
		for _, terminals := range [][2][]line{{fit, unfit}, {unfit, fit}} {
			_, err := render(terminals[0], terminals[1])
			if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "kv list") {
				t.Errorf("with %q, render() = %v; want an error about its %s", text, err, want)
			}
		}
	}
}

func TestTerminal_TimesLinesWhenComplete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var term terminal
		start := time.Now()
		fmt.Fprint(&term, "old\n$ new\nha")
		time.Sleep(time.Second)
		fmt.Fprint(&term, "lf\n")

		want := []line{{start, "old"}, {start, "$ new"}, {time.Now(), "half"}}
		if got := term.lines(); !slices.Equal(got, want) {
			t.Errorf("lines() = %v; want %v", got, want)
		}
		if match, found := term.find("old|new"); found {
			t.Errorf("find() = %q, which is not in the last command's output", match)
		}
	})
}
