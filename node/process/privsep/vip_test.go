package privsep

import (
	"bufio"
	"net"
	"testing"

	"github.com/weir-lb/weir/node/failover/readiness"
	"github.com/weir-lb/weir/node/failover/vip"
)

func TestHoldSendsLoss(t *testing.T) {
	t.Parallel()
	loss := readiness.Loss{IsKnown: true, Percent: 80, Yields: true}
	ours, theirs := net.Pipe()
	defer ours.Close()
	requests := make(chan vipRequest, 1)
	go serveVIPRequests(theirs, func(req vipRequest) (vipResponse, error) {
		requests <- req
		return vipResponse{}, nil
	})
	client := &vipClient{conn: ours, reader: bufio.NewReader(ours)}
	client.SetLoss(loss)
	if _, err := client.Hold(1, vip.InMinority); err != nil {
		t.Fatal(err)
	}
	want := vipRequest{Want: 1, Connectivity: uint16(vip.InMinority), Loss: loss.Encode()}
	if got := <-requests; got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
