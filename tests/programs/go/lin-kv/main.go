// A linearizable key-value store. The first node holds all data, and the other nodes forward requests to it.
//
// Bug "cached-reads": a node responds to a read with the last value that it has seen for the key.
package main

import (
	"sync"

	"programs/messaging"
)

type operation struct {
	Type                 string
	Key, Value, From, To any
}

var (
	node        = messaging.NewNode()
	cachesReads = messaging.Bug("cached-reads") != ""
	mutex       sync.Mutex
	valuesByKey = map[any]any{} // the data on the first node, and the cache on the others
)

func execute(op operation) (messaging.Body, *messaging.Error) {
	mutex.Lock()
	defer mutex.Unlock()
	value, exists := valuesByKey[op.Key]
	switch {
	case op.Type == "write":
		valuesByKey[op.Key] = op.Value
	case !exists:
		return nil, &messaging.Error{Code: messaging.KeyDoesNotExist, Text: "no such key"}
	case op.Type == "read":
		return messaging.Body{"value": value}, nil
	case value != op.From:
		return nil, &messaging.Error{Code: messaging.PreconditionFailed, Text: "the key has another value"}
	default:
		valuesByKey[op.Key] = op.To
	}
	return nil, nil
}

// forward sends an operation only once, because a repeated write could take effect twice.
func forward(op operation) (messaging.Body, *messaging.Error) {
	if cachesReads && op.Type == "read" {
		if fields, err := execute(op); err == nil {
			return fields, nil
		}
	}
	var response struct{ Value any }
	request := messaging.Body{"type": op.Type, "key": op.Key, "value": op.Value, "from": op.From, "to": op.To}
	if err := node.Call(node.All[0], request, &response); err != nil || op.Type != "read" {
		return nil, err
	}
	execute(operation{Type: "write", Key: op.Key, Value: response.Value})
	return messaging.Body{"value": response.Value}, nil
}

func handle(request messaging.Message) {
	var op operation
	request.Decode(&op)
	run := forward
	if node.ID == node.All[0] {
		run = execute
	}
	if fields, err := run(op); err != nil {
		node.Fail(request, err)
	} else {
		node.Reply(request, fields)
	}
}

func main() {
	for _, messageType := range []string{"read", "write", "cas"} {
		node.Handle(messageType, handle)
	}
	node.Run()
}
