"""Controllers for certificates, tokens, service accounts and roles."""
