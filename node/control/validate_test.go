package control_test

import (
	"encoding/json"
	"errors"
	"net/url"
	"reflect"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/controltest"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/servers"
)

// TestStringFieldsAreValidated checks that every string that would be replicated is validated, and that a rejected
// request never reaches the node.
func TestStringFieldsAreValidated(t *testing.T) {
	t.Parallel()
	path, node, _ := serveFake(t)
	client := controltest.NewClient(path)
	add := func(set func(reflect.Value)) error {
		body := servers.AddServerRequest{Server: "10.0.0.2:80"}
		set(reflect.ValueOf(&body).Elem())
		_, err := client.AddServer(t.Context(), "a/b", body)
		return err
	}
	edit := func(set func(reflect.Value)) error {
		drain := "drain"
		body := servers.ServerEdit{AdminState: &drain}
		set(reflect.ValueOf(&body).Elem())
		if body.Server != nil { // must be a separate change
			body.AdminState = nil
		}
		_, err := client.EditServer(t.Context(), "a/b", "10.0.0.1:80", body)
		return err
	}
	for _, request := range []struct {
		of reflect.Type
		do func(set func(reflect.Value)) error
	}{{reflect.TypeFor[servers.AddServerRequest](), add}, {reflect.TypeFor[servers.ServerEdit](), edit}} {
		fields := 0
		for _, field := range reflect.VisibleFields(request.of) {
			// It has four fixed values.
			if kind := field.Type; (kind != reflect.TypeFor[string]() && kind != reflect.TypeFor[*string]()) || field.Name == "AdminState" {
				continue
			}
			fields++
			for _, c := range []struct {
				text   string
				refuse bool
			}{
				{"new disk, größer: “ü”", false},
				{strings.Repeat("x", servers.MaxServerParamLen), false},
				{strings.Repeat("x", admin.MaxChangeReasonLen+1), true},
				{"a\nb", true}, {"a\r", true}, {"\t", true}, {"a\x00", true}, {"\x1b[31mred", true}, {"\x7f", true},
				{"\u009b31m", true}, {"\u202eback", true}, {"\u2028", true}, {"\ufeff", true}, {"no UTF-8: \xff", true},
			} {
				err := request.do(func(body reflect.Value) {
					at := body.FieldByIndex(field.Index)
					if at.Kind() == reflect.Pointer {
						at.Set(reflect.ValueOf(&c.text))
					} else {
						at.SetString(c.text)
					}
				})
				var f *admin.Error
				calls := node.takeCalls()
				switch {
				case !c.refuse && (err != nil || len(calls) != 1):
					t.Errorf("%s.%s %q: %v", request.of.Name(), field.Name, c.text, err)
				case c.refuse && (!errors.As(err, &f) || f.Code != admin.BadRequest || len(calls) != 0):
					t.Errorf("%s.%s %q: %v, and the node got the calls %q", request.of.Name(), field.Name, c.text, err, calls)
				case c.refuse && strings.ContainsFunc(f.Text, func(r rune) bool { return r < ' ' }):
					t.Errorf("the error contains a control character: %q", f.Text)
				}
			}
		}
		if fields < 5 {
			t.Errorf("%s has %d string fields, want at least 5", request.of, fields)
		}
	}
}

// TestNamesInPathsAreQuoted checks that error messages quote names taken from the path.
func TestNamesInPathsAreQuoted(t *testing.T) {
	t.Parallel()
	path, _, _ := serveFake(t)
	bad := url.PathEscape("x\x1b[31m\n\u009b")
	client := httpClient(t, path)
	for _, version := range []string{"/v2/", "/"} {
		for _, target := range []string{"upstreams/" + bad, "requests/" + bad, "writes/" + bad, bad, "status?consistency=" + bad, "status?" + bad + "=1"} {
			response, err := client.Get("http://weir" + version + target)
			if err != nil {
				t.Fatal(err)
			}
			var body admin.ErrorBody
			err = errors.Join(json.NewDecoder(response.Body).Decode(&body), response.Body.Close())
			if err != nil || body.Error == nil || strings.ContainsAny(body.Error.Text, "\x1b\n\u009b") {
				t.Errorf("%s%s: %+v, %v", version, target, body.Error, err)
			}
		}
	}
}
