package lb

import (
	"fmt"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// newVariableTable returns a table that has only the stored secrets of conf.
func newVariableTable(conf *config.Config) *variable.Table {
	t := variable.NewTable()
	if conf.Own != nil {
		t.Fallback = func(name string) (*variable.Variable, error) { return storedSecretVariable(conf, name) }
	}
	return t
}

// hiddenSecret is the value of a stored secret in a dry run, whose steps are shown to the user.
var hiddenSecret = []byte("(hidden)")

// storedSecretVariable returns the variable $secret_NAME, or nil for another name.
func storedSecretVariable(conf *config.Config, name string) (*variable.Variable, error) {
	secretName, ok := strings.CutPrefix(name, config.StoredSecretPrefix)
	if !ok || secretName == "" {
		return nil, nil
	}
	text, ok := conf.StoredSecret(secretName)
	if !ok {
		return nil, fmt.Errorf(`unknown %q variable: store its value with "weir secret set %s"`, name, secretName)
	}
	value := []byte(text)
	value = value[:len(value):len(value)] // all requests share it, so an append must copy it
	get := func(s variable.Source) ([]byte, bool) {
		if r, ok := s.(*request.Request); ok && r.Explanation != nil {
			return hiddenSecret, true
		}
		return value, true
	}
	return &variable.Variable{Name: name, Get: get}, nil
}
