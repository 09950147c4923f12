package main

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strings"
)

// samplePage returns a deterministic HTML page of n bytes that compresses about as well as an online shop's.
func samplePage(n int) []byte {
	words := strings.Fields(`about above after all also and another any are around as at available be been before best better between both
		but by can care city colour come cotton could day delivery design different do down each easily every fabric family find first for
		free from garden get give good great green hand has have help her here high his home hour house how if in into is it its just keep
		kind kitchen know large last leather light like little long look made make many material may metal more most much natural never new
		next not now number of off old on one only open or order other our out over own pair paper people perfect place price quality red
		right room round same see set shape she should side simple size small so soft some special steel still strong such summer table take
		than that the their them then there these they thing this those three time to together too two under up use very warm was water way
		we weight well were what when where which while white who will winter with without wood wool work would year you young your`)
	source := rand.New(rand.NewPCG(30, 10))
	text := func(n int) string {
		list := make([]string, n)
		for i := range list {
			list[i] = words[source.IntN(len(words))]
		}
		return strings.Join(list, " ")
	}
	var b bytes.Buffer
	b.WriteString("<!DOCTYPE html>\n<html lang=\"en\"><head><title>Shop</title></head><body><ul>\n")
	for b.Len() < n {
		id := source.IntN(100_000)
		fmt.Fprintf(&b, "<li class=\"item\"><a href=\"/products/%d\"><img src=\"/images/%d.webp\" "+
			"alt=\"\"><h2>%s</h2></a><p>%s.</p><span class=\"price\">%d.%02d</span></li>\n",
			id, id, text(3), text(10+source.IntN(30)), source.IntN(300), source.IntN(100))
	}
	return b.Bytes()[:n]
}
