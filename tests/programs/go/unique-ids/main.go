// Generates unique IDs without coordination, from the node's ID and a counter.
//
// Bug "timestamps": an ID consists of the node's ID and the time in seconds.
package main

import (
	"fmt"
	"sync/atomic"
	"time"

	"programs/messaging"
)

func main() {
	node := messaging.NewNode()
	usesTime := messaging.Bug("timestamps") != ""
	var counter atomic.Int64
	node.Handle("generate", func(request messaging.Message) {
		number := counter.Add(1)
		if usesTime {
			number = time.Now().Unix()
		}
		node.Reply(request, messaging.Body{"id": fmt.Sprintf("%s-%d", node.ID, number)})
	})
	node.Run()
}
