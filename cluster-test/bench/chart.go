package main

import (
	"fmt"
	"html"
	"strings"
)

// "bench docs" draws the results of chartCase in chartFile.
const (
	chartCase = "balance"
	chartFile = "docs/images/cluster-balancing.svg"
)

// The layout of the chart, in pixels. The mean and the p99 each have a panel of bars, with its own scale from zero.
const (
	chartMargin     = 16
	chartLabelWidth = 176
	chartPanelWidth = 240
	chartBarWidth   = 165 // of the longest bar
	chartHeaderLine = 78
	chartRowHeight  = 26
)

// chartTemplate has its own background, because an image cannot know the color of the page around it.
const chartTemplate = `<svg xmlns="http://www.w3.org/2000/svg" width="%[1]d" height="%[2]d" viewBox="0 0 %[1]d %[2]d"
  role="img" aria-labelledby="title desc" font-family="system-ui, sans-serif" font-size="13">
<title id="title">%[3]s</title>
<desc id="desc">%[4]s.%[5]s</desc>
<style>
text { fill: #1f2328 } rect { fill: #848d97 } .background { fill: #fff } .sync rect { fill: #0b5cd5 } .sync { font-weight: bold }
@media (prefers-color-scheme: dark) {
  text { fill: #e6edf3 } rect { fill: #6e7681 } .background { fill: #0d1117 } .sync rect { fill: #6cb6ff }
}
</style>
<rect class="background" width="%[1]d" height="%[2]d" rx="6"/>
<text x="%[6]d" y="28" font-size="15" font-weight="bold">%[3]s</text>
<text x="%[6]d" y="48">%[4]s</text>
%[7]s</svg>
`

// latencyChart returns an SVG bar chart of a case's latencies. It leaves out the proxies without results.
func latencyChart(c benchCase, rows []row) string {
	var body, description strings.Builder
	panels := []string{meanLatency, p99Latency}
	longest := make([]float64, len(panels))
	for i, name := range panels {
		fmt.Fprintf(&body, `<text x="%d" y="%d">%s</text>`+"\n", chartLabelWidth+i*chartPanelWidth, chartHeaderLine, name)
		for _, r := range rows {
			f, _ := r.figure(name)
			longest[i] = max(longest[i], f.value)
		}
	}
	y := chartHeaderLine
	for _, column := range balanceColumns {
		r := rowOf(rows, column.proxy)
		if len(r.figures) == 0 {
			continue
		}
		y += chartRowHeight
		class := ""
		if column.proxy == syncedWeir {
			class = ` class="sync"`
		}
		fmt.Fprintf(&body, `<g%s transform="translate(0 %d)"><text x="%d">%s</text>`, class, y, chartMargin, column.label)
		var values []string
		for i, name := range panels {
			f, _ := r.figure(name)
			x := chartLabelWidth + i*chartPanelWidth
			width := int(chartBarWidth * f.value / longest[i])
			fmt.Fprintf(&body, `<rect x="%d" y="-13" width="%d" height="16"/><text x="%d">%s</text>`, x, width, x+width+6, f)
			values = append(values, name+" "+f.String())
		}
		body.WriteString("</g>\n")
		fmt.Fprintf(&description, " %s: %s.", column.label, strings.Join(values, ", "))
	}
	return fmt.Sprintf(chartTemplate, chartLabelWidth+len(panels)*chartPanelWidth, y+chartMargin+4,
		"Latency with least_conn (lower is better)", html.EscapeString(c.description), &description, chartMargin, &body)
}
