node_name: fsn1-app-01
