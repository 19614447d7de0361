"""Parts that all views share: the request, the sign-in, languages, links, lists and error texts.

Start with `visit.py`. The only view here is the form in `sign_in.py`.
"""
