api_version: 3
name: wan
participants:
  - {name: server, type: server, org: lab, fed_learn_port: 8002}
  - {name: w1, type: client, org: lab}
  - {name: w2, type: client, org: lab}
  - {name: admin@example.org, type: admin, org: lab, role: project_admin}
builders:
  - path: nvflare.lighter.impl.workspace.WorkspaceBuilder
  - path: nvflare.lighter.impl.static_file.StaticFileBuilder
  - path: nvflare.lighter.impl.cert.CertBuilder
  - path: nvflare.lighter.impl.signature.SignatureBuilder
