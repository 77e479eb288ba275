"""The runtime has no East Asian encodings. But charset_normalizer, which requests needs, imports this class to find
out which encodings are such."""


class MultibyteIncrementalDecoder:
    pass
