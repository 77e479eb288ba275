// Invoice writes an order as an HTML page.
package main

import (
	_ "embed"
	"fmt"
	"html/template"

	"handler/guesthand"
)

//go:embed invoice.html
var source string

// The template is parsed once, when the module starts.
var page = template.Must(template.New("invoice").Parse(source))

type order struct {
	Number, Customer string
	Items            []item
}

type item struct {
	Name     string
	Quantity int
	Price    cents
}

type cents int

func (c cents) String() string { return fmt.Sprintf("%d.%02d €", c/100, c%100) }

func (i item) Sum() cents { return cents(i.Quantity) * i.Price }

func (o order) Total() (sum cents) {
	for _, i := range o.Items {
		sum += i.Sum()
	}
	return sum
}

func main() {} // needed by the compiler, never called

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

func handle(m *guesthand.Message) error {
	var o order
	if err := m.JSON(&o); err != nil {
		return err
	}
	return page.Execute(m, o) // the page is the result of the run
}
