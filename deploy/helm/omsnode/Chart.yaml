apiVersion: v2
name: omsnode
description: A cluster of omsnode, which moves live databases by change data capture
type: application
version: 0.6.0
appVersion: "0.6.0"
