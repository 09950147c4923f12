//go:build screenshot

package management

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/weir-lb/weir/cluster-test/harness"
)

// TestScreenshot writes the manual's screenshot. It runs only from docs/images/screenshot.sh, which starts the demo
// cluster.
func TestScreenshot(t *testing.T) {
	t.Parallel()
	w := openBrowser(t)(os.Getenv("WEIR_SCREENSHOT_URL"), 1280, 860)
	w.awaitText("#health h2", "Healthy")
	if err := chromedp.Do(w.ctx, chromedp.Sleep(5*time.Minute)); err != nil { // the shortest time range
		t.Fatal(err)
	}
	png, err := chromedp.Run(w.ctx, chromedp.CaptureScreenshot())
	if err == nil {
		err = os.WriteFile(filepath.Join(harness.RepoRoot, "docs", "images", "dashboard.png"), png, 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
}
