package api

import (
	"fmt"
	"testing"

	"github.com/weir-lb/weir/node/admin"
)

// TestPlusErrorCodes pins the status and code that the NGINX Plus API reports for each error of the admin API.
func TestPlusErrorCodes(t *testing.T) {
	t.Parallel()
	for code, want := range map[admin.ErrorCode]string{
		admin.BadParameter:       "400 UpstreamConfFormatError",
		admin.BadRequest:         "400 BadRequest",
		admin.ChangeNotFound:     "404 ChangeNotFound",
		admin.CommandFailed:      "400 NotDone",
		admin.Conflict:           "409 EntryExists",
		admin.InternalError:      "500 InternalError",
		admin.NodeUnreachable:    "504 NodeSilent",
		admin.NodeVersionsTooOld: "503 NodesOlder",
		admin.NoQuorum:           "503 NoQuorum",
		admin.OutcomeUnknown:     "503 OutcomeUnknown",
		admin.PreconditionFailed: "412 PreconditionFailed",
		admin.RejectedByCluster:  "503 NodeRefused",
		admin.ServerNotFound:     "404 UpstreamServerNotFound",
		admin.TooLarge:           "413 BodyTooLarge",
		admin.TooManyConflicts:   "503 Contended",
		admin.UpstreamHasNoZone:  "400 UpstreamStatic",
		admin.UpstreamNotFound:   "404 UpstreamNotFound",
	} {
		status, body := errorResponse(plusError(&admin.Error{Code: code}))
		if got := fmt.Sprint(status, " ", body.(errorBody).Error.Code); got != want {
			t.Errorf("%s: got %s, want %s", code, got, want)
		}
	}
}
