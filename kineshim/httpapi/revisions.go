package httpapi

import (
	"bytes"
	"encoding/json/jsontext"
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// checkRevisions refuses a body with a revision in floating-point notation, which protojson would
// accept. A client that writes one has rounded it: Lua's cjson keeps 14 digits, and revisions can have
// 16. Its watch would then silently miss changes.
//
// This can't be left to the gateway's decoder, because a watch never reports that one's errors.
func checkRevisions(body []byte) error {
	// The decoder accepts at least what the gateway does, so that nothing it takes stays unchecked.
	d := jsontext.NewDecoder(bytes.NewBuffer(body), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	field := "" // the name before the next token
	for {
		token, err := d.ReadToken()
		if err != nil { // the end, or a syntax error, which the gateway handles
			return nil
		}

		container, tokens := d.StackIndex(d.StackDepth())
		if isName := container == '{' && tokens%2 == 1; isName {
			field = token.String()
			continue
		}
		if isRevisionField(field) && isFloatingPoint(token.String()) {
			return status.Errorf(codes.InvalidArgument, "kineshim: %.40s is in floating-point notation, and may have "+
				"been rounded: revisions need 64 bits, so send the string of digits that you received", field)
		}
		field = ""
	}
}

// isRevisionField matches both of protojson's spellings, such as mod_revision and modRevision. An
// election's leader key has rev.
func isRevisionField(name string) bool {
	return name == "rev" || strings.HasSuffix(name, "revision") || strings.HasSuffix(name, "Revision")
}

func isFloatingPoint(text string) bool {
	_, err := strconv.ParseFloat(text, 64)
	return err == nil && strings.ContainsAny(text, ".eE")
}
