name: Bug report
description: A wrong reply, lost or corrupt data, a crash, or a misleading message. For vulnerabilities, see SECURITY.md.
labels: [bug]
body:
  - type: textarea
    id: what
    attributes:
      label: What did you do, what did you expect, and what happened?
      description: The shortest sequence of commands that reproduces it. Remove passwords and private data.
    validations:
      required: true
  - type: textarea
    id: info
    attributes:
      label: INFO
      description: The output of `redis-cli INFO`. For a cluster, also `trilith cluster status --at HOST:PORT`.
      render: text
  - type: textarea
    id: verify
    attributes:
      label: trilith verify
      description: If data is missing or corrupt, stop the node, copy its data directory, and run `trilith verify DIRECTORY`.
      render: text
  - type: input
    id: version
    attributes:
      label: Version and system
      placeholder: output of `trilith --version`; Debian 12, x86-64, ext4
    validations:
      required: true
