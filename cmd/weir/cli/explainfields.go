package cli

import (
	"regexp"
	"strconv"
	"strings"
)

// explanation is the document of `weir explain --fields`.
type explanation struct {
	Address  string   `json:"address,omitempty"`
	Server   string   `json:"server,omitempty"`
	Location string   `json:"location,omitempty"` // the last one before any error page
	Upstream string   `json:"upstream,omitempty"`
	Peer     string   `json:"peer,omitempty"`
	Status   int      `json:"status,omitempty"` // if weir itself responds
	Redirect string   `json:"redirect,omitempty"`
	Steps    []string `json:"steps"`
}

var (
	locationStep = regexp.MustCompile(`^(.*?), (?:longest prefix match|exact match|first regular expression|named location)`)
	statusStep   = regexp.MustCompile(`^(?:status )?([0-9]{3})(?:, Location: (.*))?`)
)

// newExplanation derives the fields from the steps, which are all that the API has.
func newExplanation(steps []string) *explanation {
	e := &explanation{Steps: steps}
	subrequestDepth := 0
	inErrorPage := false
	for _, step := range steps {
		kind, text, _ := strings.Cut(step, ": ")
		switch {
		case step == "subrequest: end":
			subrequestDepth--
		case kind == "subrequest":
			subrequestDepth++
		case subrequestDepth > 0, kind == "location" && inErrorPage:
		case kind == "error_page":
			inErrorPage = true
			e.Status = 0
		default:
			e.addStep(kind, text)
		}
	}
	return e
}

func (e *explanation) addStep(kind, text string) {
	name, _, _ := strings.Cut(text, ", ")
	switch kind {
	case "address":
		e.Address = text
	case "server":
		if name != "(unnamed)" && name != text {
			e.Server = name
		}
	case "upstream":
		e.Upstream = name
	case "peer":
		if strings.Contains(text, "): picked") {
			e.Peer, _, _ = strings.Cut(text, " ")
		}
	case "location":
		if strings.HasPrefix(text, "none matches ") {
			e.Location = ""
		} else if m := locationStep.FindStringSubmatch(text); m != nil {
			e.Location = m[1]
		}
	case "return", "response":
		if m := statusStep.FindStringSubmatch(text); m != nil {
			e.Status, _ = strconv.Atoi(m[1])
			e.Redirect = m[2]
		}
	}
}
