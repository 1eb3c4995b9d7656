"""Controllers for endpoints, Service CIDRs, Ingresses and Gateways."""
