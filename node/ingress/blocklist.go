package ingress

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
)

func blockKeys() []setting {
	return []setting{
		{
			name: "block-cidrs", syntax: listOf(networkOrAll), isAccessRule: true, summary: "Networks whose requests get 403",
			difference: "it also applies to redirects, and to Ingresses with source ranges of their own",
		},
		{
			name: "block-user-agents", syntax: patternList, isAccessRule: true,
			summary: "Values of `User-Agent` that get 403: whole texts, or regular expressions after `~` or `~*`",
		},
		{name: "block-referers", syntax: patternList, isAccessRule: true, summary: "The same for `Referer`"},
	}
}

func networkOrAll(text string) (string, error) {
	if text == "all" {
		return "0.0.0.0/0 ::/0", nil
	}
	return network(text)
}

// patternList is a list of keys of a map, separated by commas. The result has one on each line, because they may have spaces.
func patternList(text string) (string, error) {
	var list []string
	for entry := range strings.SplitSeq(text, ",") {
		entry = ascii.TrimSpace(entry)
		if entry == "" {
			continue
		}
		key, err := mapKey(entry)
		if err != nil {
			return "", fmt.Errorf("%.80q: %w", entry, err)
		}
		list = append(list, key)
	}
	if list == nil {
		return "", errors.New("the list is empty")
	}
	slices.Sort(list)
	return strings.Join(slices.Compact(list), "\n"), nil
}

// mapKey is a text or a regular expression. ingress-nginx pastes it into its configuration, so it may have quotes and escapes.
func mapKey(text string) (string, error) {
	if list, err := config.ParseSnippet("", "key "+text+";"); err == nil && len(list) == 1 && len(list[0].Args) == 1 {
		text = list[0].Args[0]
	} else if text[0] == '"' || text[0] == '\'' {
		return "", errors.New("its quotes do not match; a comma always ends an entry")
	}
	if pattern, isRegex := strings.CutPrefix(text, "~"); isRegex {
		_, err := regex(strings.TrimPrefix(pattern, "*"))
		return text, err
	}
	return template(`\` + ascii.ToLower(strings.TrimPrefix(text, `\`))) // so that "default" is a text too
}

// patternEntries returns the entries of a map that has one result for all keys of a patternList.
func patternEntries(v value, result string) (entries []string) {
	for line := range strings.Lines(v.text) {
		entries = append(entries, strings.TrimSuffix(line, "\n"), result)
	}
	return entries
}

// addBlocklists defines a variable for each list, and the checks for each server. An inherited "deny" would not do, because the source
// ranges of an Ingress replace it.
func (s *settings) addBlocklists() {
	check := func(v value, variable string) { s.blockChecks.addIf(v.pos, one(v.pos, "return", "403"), variable) }
	if v := s.values["block-cidrs"]; v.isSet() {
		var networks directives
		for _, network := range slices.Compact(slices.Sorted(slices.Values(v.words()))) {
			networks.add(v.pos, network, "1")
		}
		s.blocklists.addBlock(v.pos, networks, "geo", blockedAddressVariable)
		check(v, blockedAddressVariable)
	}
	for _, list := range []struct{ key, header string }{{"block-user-agents", "user_agent"}, {"block-referers", "referer"}} {
		if v := s.values[list.key]; v.isSet() {
			s.blocklists.addMap(v.pos, "$http_"+list.header, "$k8s_is_blocked_"+list.header, patternEntries(v, "1")...)
			check(v, "$k8s_is_blocked_"+list.header)
		}
	}
}

const blockedAddressVariable = "$k8s_is_blocked_address"
