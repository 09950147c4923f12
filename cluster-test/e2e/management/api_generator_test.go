package management

import (
	"regexp"
	"slices"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
)

func TestOpenAPIDocumentSuitsGenerators(t *testing.T) {
	t.Parallel()
	doc := loadOpenAPI(t, harness.StartWeir(t, rightsConf).Get("/read/weir/2/openapi")) // it also rejects duplicate operation IDs
	if doc.Components == nil || doc.Components.SecuritySchemes["token"].Value.Scheme != "bearer" || doc.Security[0]["token"] == nil {
		t.Fatal("the document does not describe tokens")
	}
	identifier := regexp.MustCompile(`^[a-z]+[A-Z]\w+$`)
	var conditional []string
	for path, item := range doc.Paths.Map() {
		for method, operation := range item.Operations() {
			if !identifier.MatchString(operation.OperationID) {
				t.Errorf("%s %s has the ID %q", method, path, operation.OperationID)
			}
			if operation.Parameters.GetByInAndName("header", "If-Match") != nil {
				conditional = append(conditional, operation.OperationID)
			}
			for _, response := range operation.Responses.Map() {
				body := response.Value.Content["application/json"]
				if body == nil || len(body.Schema.Value.Properties) == 0 {
					continue
				}
				if body.Schema.Ref == "" || body.Schema.Value.AdditionalProperties.Has != nil {
					t.Errorf("a response of %s %s has no name, or allows no new field", method, path)
				}
			}
		}
	}
	slices.Sort(conditional)
	want := []string{"deleteUpstreamsByUpstreamServersByServer", "patchUpstreamsByUpstreamServersByServer", "postUpstreamsByUpstreamServers"}
	if !slices.Equal(conditional, want) {
		t.Errorf("%q take If-Match, want %q", conditional, want)
	}
	if doc.Paths.Value("/upstreams/{upstream}").Get.Responses.Status(200).Value.Headers["ETag"] == nil {
		t.Error("an upstream has no ETag")
	}
}
