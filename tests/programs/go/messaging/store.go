package messaging

// ReadInt returns the integer at a key of a key-value service, and whether the key exists.
func (n *Node) ReadInt(service, key string) (int, bool) {
	var response struct{ Value int }
	err := n.CallUntilAnswered(service, Body{"type": "read", "key": key}, &response)
	return response.Value, err == nil
}

// RaiseTo increases the integer at a key to at least target. Late and repeated requests cannot lower it.
func (n *Node) RaiseTo(service, key string, target int) {
	for {
		current, exists := n.ReadInt(service, key)
		if exists && current >= target {
			return
		}
		from := any(current)
		if !exists {
			from = nil
		}
		request := Body{"type": "cas", "key": key, "from": from, "to": target, "create_if_not_exists": true}
		if n.Call(service, request, nil) == nil {
			return
		}
	}
}
