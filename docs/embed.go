// Package docs embeds the part of the manual that shimctl quotes.
package docs

import _ "embed"

// GlossaryPage is the path of the page with the glossary.
const GlossaryPage = "docs/understand/how-it-works.md"

// Glossary is the content of GlossaryPage.
//
//go:embed understand/how-it-works.md
var Glossary string
