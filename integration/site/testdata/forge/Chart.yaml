apiVersion: v2
name: forge
description: Gitea, with its database and its recovery
version: 1.0.0
