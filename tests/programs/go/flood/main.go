// A broadcast node that forwards each new value once to its neighbors in the topology, except the sender.
//
// It has no acknowledgements and no retries, so it needs a reliable network. Its number of messages and its latencies follow
// from the topology alone, which makes it suitable for calibration.
package main

import (
	"sync"

	"programs/messaging"
)

func main() {
	node := messaging.NewNode()
	var mutex sync.Mutex
	var neighbors []string
	seen := map[int]bool{}
	values := []int{}

	node.Handle("topology", func(request messaging.Message) {
		var body struct{ Topology map[string][]string }
		request.Decode(&body)
		mutex.Lock()
		defer mutex.Unlock()
		neighbors = body.Topology[node.ID]
		node.Reply(request, nil)
	})
	node.Handle("broadcast", func(request messaging.Message) {
		var body struct{ Message int }
		request.Decode(&body)
		mutex.Lock()
		defer mutex.Unlock()
		if !seen[body.Message] {
			seen[body.Message] = true
			values = append(values, body.Message)
			for _, neighbor := range neighbors {
				if neighbor != request.Src {
					node.Send(neighbor, messaging.Body{"type": "broadcast", "message": body.Message})
				}
			}
		}
		if request.Header.MsgID != nil {
			node.Reply(request, nil)
		}
	})
	node.Handle("read", func(request messaging.Message) {
		mutex.Lock()
		defer mutex.Unlock()
		node.Reply(request, messaging.Body{"messages": values})
	})
	node.Run()
}
