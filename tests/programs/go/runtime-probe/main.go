// Not a node: echoes lines and prints five ticks, while the activity that its argument names strains Go's runtime.
package main

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"time"
)

var garbage [64][]*int

func forever(step func()) {
	go func() {
		for {
			step()
		}
	}()
}

func main() {
	switch os.Args[1] {
	case "one-processor":
		runtime.GOMAXPROCS(1)
		forever(func() { time.Sleep(3 * time.Millisecond) })
	case "garbage":
		forever(func() {
			for i := range garbage {
				garbage[i] = make([]*int, 2000)
			}
			time.Sleep(20 * time.Millisecond)
		})
	case "clock-loops":
		forever(func() { time.Now() })
		forever(func() { time.Now() })
		forever(func() { time.Sleep(200 * time.Millisecond); runtime.GC() })
	case "yield":
		forever(runtime.Gosched)
	case "children":
		for i := 0; i < 3; i++ {
			forever(func() {
				if err := exec.Command("/bin/sleep", "0.2").Run(); err != nil {
					panic(err)
				}
			})
		}
	}
	go func() {
		ticks := time.Tick(100 * time.Millisecond)
		for i := 0; i < 5; i++ {
			<-ticks
			fmt.Println("tick")
		}
	}()
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		go fmt.Println(lines.Text())
	}
}
