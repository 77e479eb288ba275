// Command runner gives each line of its input to a handler, and prints the result. It is built in the working tree
// and in the last release. Its arguments are the code cache and the module.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/guesthand/guesthand/host/engine"
)

func main() {
	wasm, err := os.ReadFile(os.Args[2])
	check(err)
	e, err := engine.New(engine.Options{CacheDir: os.Args[1]})
	check(err)
	m, err := e.Load(context.Background(), wasm,
		engine.Config{Memory: 256 << 20, Timeout: time.Hour, StartTimeout: time.Hour})
	check(err)
	check(m.Start(context.Background()))
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		r := m.Run(&engine.Call{Input: engine.Input{Payload: lines.Bytes()}})
		if len(r.Output) == 0 {
			fmt.Printf("failed: %q\n", r.End.Text)
		} else {
			fmt.Printf("%s\n", r.Output)
		}
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
