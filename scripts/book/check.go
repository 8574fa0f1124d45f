package main

import (
	"bytes"
	"fmt"
	"io/fs"
	"net/url"
	"path"
	"slices"
	"strings"

	"golang.org/x/net/html"

	"kineshim/integration/checks/doclinks"
)

// markdownElements are those that mdBook generates from Markdown. Any other element in a page's
// text was probably meant as a placeholder, and a browser would hide it.
var markdownElements = strings.Fields(`a blockquote br code del div em h1 h2 h3 h4 h5 h6 hr img label li ol p pre
	span strong table tbody td th thead tr ul`)

// A page is what check needs to know about an HTML file.
type page struct {
	ids          []string
	links        []string // what the reader can follow
	resources    []string // what the browser loads by itself
	placeholders []string
}

// A website is mdBook's output.
type website struct {
	files fs.FS
	pages map[string]page
}

// check returns the website's problems: broken links and citations, resources from the network,
// and placeholders that became HTML.
func check(files fs.FS, citations []doclinks.Citation) ([]string, error) {
	site, err := readWebsite(files)
	if err != nil {
		return nil, err
	}

	var problems []string
	report := func(format string, args ...any) { problems = append(problems, fmt.Sprintf(format, args...)) }
	for name, p := range site.pages {
		for _, target := range p.links {
			if !isExternal(target) && !site.resolves(name, target) {
				report("%s: the link to %s is broken", name, target)
			}
		}
		for _, target := range p.resources {
			if isExternal(target) || !site.resolves(name, target) {
				report("%s: loads %s, which is not part of the website", name, target)
			}
		}
		for _, tag := range p.placeholders {
			report("%s: <%s> is read as HTML: put it in backticks", name, tag)
		}
	}

	for _, c := range citations {
		target, _ := sitePath(c.Target)
		if !site.resolves("index.html", strings.Replace(target, ".md", ".html", 1)) {
			report("%s: cites %s, which the website lacks", c.File, c.Target)
		}
	}

	slices.Sort(problems)
	return slices.Compact(problems), nil
}

func isExternal(target string) bool {
	u, err := url.Parse(target)
	return err == nil && (u.Scheme != "" || u.Host != "")
}

// resolves reports whether a relative URL in a page leads to a file, and to an element if it has an
// anchor. An absolute path doesn't: the website must work in any directory.
func (w website) resolves(from, target string) bool {
	u, err := url.Parse(target)
	if err != nil || path.IsAbs(u.Path) {
		return false
	}

	name := from
	if u.Path != "" {
		name = path.Join(path.Dir(from), u.Path)
	}
	if u.Fragment != "" {
		return slices.Contains(w.pages[name].ids, u.Fragment)
	}
	info, err := fs.Stat(w.files, name)
	return err == nil && !info.IsDir()
}

func readWebsite(files fs.FS) (website, error) {
	site := website{files: files, pages: map[string]page{}}
	err := fs.WalkDir(files, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || path.Ext(name) != ".html" {
			return err
		}
		text, err := fs.ReadFile(files, name)
		site.pages[name] = parsePage(text)
		return err
	})
	return site, err
}

func parsePage(text []byte) page {
	var p page
	inMain := false

	tokens := html.NewTokenizer(bytes.NewReader(text))
	for tokens.Next() != html.ErrorToken {
		token := tokens.Token()
		opens := token.Type == html.StartTagToken || token.Type == html.SelfClosingTagToken
		isTag := opens || token.Type == html.EndTagToken

		switch {
		case isTag && token.Data == "main":
			inMain = opens
		case opens:
			p.addAttributes(token)
			if inMain && !isGenerated(token) {
				p.placeholders = append(p.placeholders, token.Data)
			}
		}
	}
	return p
}

func (p *page) addAttributes(tag html.Token) {
	for _, a := range tag.Attr {
		switch {
		case a.Key == "id":
			p.ids = append(p.ids, a.Val)
		case a.Key == "href" && tag.Data == "a":
			p.links = append(p.links, a.Val)
		case a.Key == "href" || a.Key == "src":
			p.resources = append(p.resources, a.Val)
		}
	}
}

// isGenerated reports whether mdBook writes such a tag. It puts a checkbox beside each image.
func isGenerated(tag html.Token) bool {
	zoomsImage := tag.Data == "input" && len(tag.Attr) > 0
	return zoomsImage || slices.Contains(markdownElements, tag.Data)
}
